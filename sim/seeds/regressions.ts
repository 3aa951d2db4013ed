/**
 * Simulator seeds that once exposed a bug, each with a description of the bug. Each seed failed without its
 * fix when it was added. `sim/main.ts --regressions` runs them.
 */
export const regressions: readonly { readonly seed: number; readonly broke: string }[] = [
  {
    seed: 2,
    broke:
      "containers promised to a deposed or deleted cohort kept running, because they were never released",
  },
  { seed: 9, broke: "unreleased containers of a deposed or deleted cohort blocked their published ports" },
  { seed: 5, broke: "a learner that trusted an unresponsive leader kept a deleted cohort forever" },
  {
    seed: 203,
    broke: "a learner trusted an unresponsive leader, and two cohorts of one deployment counted as active",
  },
  {
    seed: 25,
    broke: "a directory response that arrived after its request was abandoned aborted the agent's turn",
  },
  { seed: 132, broke: "a learner added after the last command never got a snapshot that included it" },
  {
    seed: 483,
    broke:
      "a node dropped from the member list was never abandoned, because its grace period ended a rounding error after the timer",
  },
  {
    seed: 297,
    broke:
      "a deposed leader told a node to release a promise that its successor had awarded, and consumed the node's final report on it",
  },
  {
    seed: 902,
    broke:
      "of two concurrent creations, the one with the lower node ID won over one that had just been acknowledged",
  },
  {
    seed: 526,
    broke:
      "a deleted cohort's leader dropped it first, and the checker mistook the next leader's heartbeats for a fleet that never goes idle",
  },
  {
    seed: 822,
    broke:
      "a losing creation was discarded 250 ms late; its voter died in that time, and the losing cohort won after all",
  },
  {
    seed: 775,
    broke:
      "a creation whose bootstrap node had died returned with its voters and won over a deployment accepted since; or one voter dropped it, and the other kept it alone forever",
  },
  {
    seed: 16,
    broke:
      "a leader queried the directory while partitioned and led after the partition healed; the checker assumed that it could have known of the other side's cohort",
  },
  {
    seed: 823,
    broke:
      "a bootstrap node with a full disk mistook its own stall for unresponsive directory nodes and deposed an acknowledged deployment; its own creation was abandoned by then, so both were lost",
  },
  {
    seed: 704,
    broke:
      "a namespace was closed on the node that had created it, and open on all nodes that its update had not reached",
  },
  {
    seed: 406,
    broke:
      "a failing version was declared as the storm ended, and acknowledged after the workload had stopped repairing failing versions",
  },
  {
    seed: 5539,
    broke:
      "one of two concurrent creations was published while its elected leader queried the directory; it was revoked, but all nodes treated it as the deployment's cohort",
  },
  {
    seed: 8342,
    broke:
      "one of two concurrent creations was revoked while its bootstrap node, which had published it locally, was off; the acknowledged one yielded to it forever",
  },
  {
    seed: 9681,
    broke:
      "log indexes were reused after most voters were rolled back to old disks; a follower mistook the new entries for known ones and routed to a stale address",
  },
  {
    seed: 9925,
    broke:
      "a node that had just started routed to a dead node until another change occurred, because no gossip mentioned that node",
  },
  {
    seed: 4717,
    broke:
      "newly joined nodes did not know an exclusive deployment, and created it again while the only node that ran it was off",
  },
  {
    seed: 4480,
    broke:
      "a full disk failed to record that a node had left, and the write was not retried; after a restart that node counted as an earlier release and held the others back",
  },
  {
    seed: 341,
    broke:
      "a cohort that was yielding to another got a leader again, and the writes that it then accepted were lost",
  },
  {
    seed: 633,
    broke:
      "a leader with an old disk reused a promise ID, and the node mistook the new promise for its existing one, so the wrong replica ran",
  },
  {
    seed: 1437,
    broke:
      "a node left while another voter had a full disk and no state of a deployment yet, so the deployment could not elect a leader",
  },
  {
    seed: 3448,
    broke:
      "a creation that three of five voters had stored was left with one of them and the other two, and could not elect a leader",
  },
  {
    seed: 4737,
    broke:
      "a voter with an old disk gave a majority to former voters, and the cohort continued as two halves",
  },
  {
    seed: 10621,
    broke:
      "one of seven nodes was lost right after they created the fleet, and the others treated each other as newcomers forever",
  },
  {
    seed: 1261,
    broke:
      "a cohort lost its leader just as it was to win a merge, and the next leader queried the directory before it knew that; both cohorts continued",
  },
  {
    seed: 1837,
    broke:
      "voters that had not received the last entry yet counted as having lost data, and a deployment was recovered while all nodes were up",
  },
  {
    seed: 47,
    broke:
      "replicas with data or of `everywhere` deployments were stopped after a brief link failure, and when their node still held them for a lineage that yielded",
  },
  {
    seed: 474,
    broke:
      "a cohort won against one that was dropped because it had just yielded to a third, and resurrected a deleted deployment",
  },
  {
    seed: 738,
    broke:
      "a bootstrap node that had been paused revoked its creation when it was already the leader, so the published cohort had no leader",
  },
  {
    seed: 173,
    broke:
      "a voter that returned during the recovery queries counted as lost, and was reported to have lost its cohort's state",
  },
  {
    seed: 20046,
    broke: "the storm did not repair a failing version that was acknowledged but not yet applied",
  },
  { seed: 20100, broke: "X1 missed a write that a deleted cohort applied just before it was dropped" },
  { seed: 20154, broke: "the idle check began before a replica that had just moved was asleep again" },
  {
    seed: 58,
    broke: "recovery from the directory record stopped an `everywhere` replica whose slot the record lacked",
  },
  { seed: 20271, broke: "as seed 58, on a node that was cut off from the majority's side" },
  { seed: 254886479, broke: "as seed 58, with two recoveries from the directory record" },
  {
    seed: 254886783,
    broke: "a replica that was adopted from a losing lineage kept that lineage's config file",
  },
  { seed: 93, broke: "A9 blamed a voter that had never received the cohort's state" },
  {
    seed: 64141081,
    broke: "a former sole voter with an old disk led half of a cohort in the other half's term",
  },
  {
    seed: 64141146,
    broke: "the winning lineage inherited and stopped a replica before its node had handed it over",
  },
  {
    seed: 64141306,
    broke: "verification reported damage for cohorts that were created in the same millisecond",
  },
  {
    seed: 64141295,
    broke: "a merge stopped an `everywhere` replica whose slot the winning lineage had removed",
  },
  {
    seed: 64141806,
    broke: "a rounding error kept a cached member suspect at its deadline, so its routes stayed",
  },
];
