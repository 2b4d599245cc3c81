// The console in Chromium, or in Firefox if `ASPEN_TEST_BROWSER` is `firefox`.

import axe from "axe-core";
import { chromium, firefox } from "playwright-core";
import { lines, PATIENCE_MS, run } from "./cluster.js";

export async function launch() {
  const which = async (program) => (await run("which", [program])).stdout.trim();
  // This channel drives an unpatched Firefox. Playwright 1.65 needs a newer one than Debian has.
  if (process.env.ASPEN_TEST_BROWSER === "firefox")
    return firefox.launch({ channel: "moz-firefox", executablePath: await which("firefox-esr") });
  const executablePath = process.env.CHROMIUM ?? (await which("chromium"));
  return chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
}

/** Starts `aspen ui`, and returns its link and a page that records what must never happen. */
export async function startConsole(browser, cluster, ...flags) {
  const child = cluster.spawn("aspen", ["ui", ...flags], "ignore");
  const link = await lines(child.stdout)();
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  page.setDefaultTimeout(PATIENCE_MS);
  const faults = [];
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on(
    "console",
    (message) => /Security Policy|Trusted/.test(message.text()) && faults.push(message.text()),
  );
  page.on(
    "request",
    (request) => request.url().startsWith(link.split("#")[0]) || faults.push(request.url()),
  );
  return { page, link, child, faults };
}

/** Returns axe-core's findings for the page, in both themes. */
export async function audit(page) {
  const findings = [];
  await page.evaluate(axe.source);
  for (const theme of ["Dark", "Light"]) {
    await page.evaluate(`document.documentElement.dataset.theme = "${theme}"`);
    const { violations } = await page.evaluate("axe.run({ preload: false })");
    for (const { id, nodes } of violations)
      findings.push(...nodes.map(({ html }) => `${theme} ${id}: ${html.slice(0, 120)}`));
  }
  return findings;
}
