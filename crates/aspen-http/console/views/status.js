// The types of `GET /v1/cluster`. Only the type checker reads this file.

/**
 * @typedef {object} Status
 * @property {ClusterNode[]} nodes
 * @property {Group[]} groups
 * @property {{list: {shard: number, group: string, replicas: number[]}[]} | null} shards
 * @property {{under_way: string[]} | null} placement
 * @property {Resize | null} resize
 * @property {{node: number, destination: string, age_ms: number | null,
 *   written_bytes: number | null, problem: string | null} | null} backup
 * @property {boolean} restore_unfinished
 * @property {{quarantined: Quarantine[], disputed: string[]}} integrity
 */

/**
 * @typedef {object} ClusterNode
 * @property {number} id
 * @property {"online" | "offline"} state
 * @property {string | null} address
 * @property {string | null} zone
 * @property {number | null} disk_used_percent
 * @property {{cause: string}[] | null} ailments
 */

/**
 * @typedef {object} Group
 * @property {string} group
 * @property {number | null} leader
 * @property {number[]} voters
 * @property {number[]} learners
 * @property {Record<number, {lag_entries: number} | undefined>} replication
 */

/**
 * @typedef {object} Resize
 * @property {number} from
 * @property {number} to
 * @property {string} phase
 * @property {boolean} paused
 * @property {number} keys
 * @property {{copied_permille: number}[]} sources
 * @property {string | null} problem
 */

/**
 * @typedef {object} Quarantine
 * @property {number} node
 * @property {string} group
 * @property {string} reason
 * @property {string | null} blocked_by
 * @property {number | null} received_bytes
 * @property {number | null} total_bytes
 */

export {};
