// The holders and waiters of locks and elections.

import { request } from "../api.js";
import { bytesOf, escaped } from "../bytes.js";
import { badge, card, el, empty, table } from "../dom.js";
import { shortened } from "../format.js";
import { live } from "../live.js";

/** @typedef {{kind: string, holder: boolean, fencing_token: string, lease: string | null}} Contender */

/** @param {import("../main.js").Context} context */
export function locksView({ namespace, signal }) {
  const load = async () => {
    /** @type {{contenders: Contender[]}} */
    const { contenders } = await request("/locks", { query: { namespace }, signal });
    if (!contenders.length) {
      return empty(
        "No locks are held",
        "Holders, waiters and elections appear here.",
        "aspen lock nightly -- sleep 60",
      );
    }
    const columns = ["Name", "Kind", "State", "Identity", "Fencing token", "Lease"];
    return card("Holders and waiters", table(columns, contenders.map(row)));
  };
  return [live({ signal, everyMs: 1000 }, load)];
}

/** @param {Contender} contender */
function row(contender) {
  const { kind, holder, fencing_token, lease } = contender;
  return [
    el("code", {}, escaped(bytesOf(contender, "name"))),
    kind.replace("_", " "),
    holder ? badge("good", kind === "election" ? "leader" : "holder") : badge("note", "waiting"),
    el("code", {}, shortened(escaped(bytesOf(contender, "identity")))),
    fencing_token,
    lease,
  ];
}
