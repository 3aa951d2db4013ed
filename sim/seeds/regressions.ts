/**
 * Regression seeds, each with the bug that it reproduces. Each seed failed without its fix when it was added.
 * They run with every change.
 */
export const regressions: readonly { readonly seed: number; readonly broke: string }[] = [
  {
    seed: 2,
    broke: "containers promised to a deposed or deleted cohort ran on, because nobody released them",
  },
  { seed: 9, broke: "the same, with published ports that nobody else could have" },
  { seed: 5, broke: "a learner that believed in a silent leader kept a deleted cohort for ever" },
  { seed: 203, broke: "the same, and two cohorts of one deployment were taken for alive" },
  {
    seed: 25,
    broke: "an answer of the directory that came after its question was given up ended the agent's turn",
  },
  { seed: 132, broke: "a learner added after the last command never got a snapshot that knew it" },
  {
    seed: 483,
    broke:
      "a node that membership had forgotten was never given up: its grace ended a rounding after the timer",
  },
  {
    seed: 297,
    broke:
      "a steward that had not heard of its successor told a node to let go of what that one had awarded, and took the node's last word on it",
  },
  {
    seed: 902,
    broke:
      "of two foundings at once the lower founder's won over one that had been acknowledged a moment before",
  },
  {
    seed: 526,
    broke:
      "a deleted cohort's steward forgot it first, and the checker took the next one's heartbeats for a fleet that does not come to rest",
  },
  {
    seed: 822,
    broke:
      "a founding that had lost was forgotten a quarter of a second later: its voter died meanwhile, and the lost cohort won after all",
  },
  {
    seed: 775,
    broke:
      "a founding whose founder had died came back with its voters, and won over a deployment that was accepted meanwhile; or one voter forgot it, and the other was alone with it for ever",
  },
  {
    seed: 16,
    broke:
      "a steward asked the guardians while it was cut off, and led once the cut was healed: the checker took it for one that could hear of the other side's cohort",
  },
  {
    seed: 823,
    broke:
      "a founder whose disk was full took its own silence for the guardians', and deposed a deployment that had been acknowledged; its own was given up by then, so both were lost",
  },
  {
    seed: 704,
    broke:
      "a namespace was closed on the node that had founded it, and open on all that its word had not reached",
  },
  {
    seed: 406,
    broke:
      "a version that does not run was declared as the storm ended, and answered after nobody looked for one to mend any more",
  },
  {
    seed: 5539,
    broke:
      "of two foundings at once one was published while the steward that its voters had elected asked the guardians: it was taken back, and was the deployment's for everybody",
  },
  {
    seed: 8342,
    broke:
      "of two foundings at once one was taken back while its sponsor was off, which had published it to itself: the acknowledged one yielded to it for ever",
  },
  {
    seed: 9681,
    broke:
      "entries got their numbers a second time after most voters were set back to old disks: a follower took them for those it knew, and led to an address that was no more",
  },
  {
    seed: 9925,
    broke:
      "a node that had just started led to a dead machine until something else happened, because nobody spoke of that one",
  },
  {
    seed: 4717,
    broke:
      "machines that had just joined knew nothing of an exclusive deployment, and founded it a second time while the only one that ran it was off",
  },
  {
    seed: 4480,
    broke:
      "a full disk did not take that a machine had left, and that was not written again: after a restart it counted as one of an earlier release, and held the others back",
  },
  {
    seed: 341,
    broke:
      "a cohort that was yielding to another one was led once more meanwhile, and what it accepted then was lost",
  },
  {
    seed: 633,
    broke:
      "a steward with an old disk gave an id a second time, and the machine took the new promise for the one that it had: another replica ran in its place",
  },
  {
    seed: 1437,
    broke:
      "a machine left although another voter's disk was full, which had nothing of a deployment yet: nobody could lead it any more",
  },
  {
    seed: 3448,
    broke:
      "a founding that three of five voters had was left to one of them and the two others, and nobody could lead it any more",
  },
  {
    seed: 4737,
    broke:
      "a voter with an old disk gave a majority to those that had been voters before, and two halves of one cohort went on beside each other",
  },
  {
    seed: 10621,
    broke:
      "one of seven machines was lost right after they had founded the fleet, and the others took each other for newcomers for ever",
  },
  {
    seed: 1261,
    broke:
      "a cohort was to hold against another one when its steward was lost, and the next one asked the guardians before it knew: both went on",
  },
  {
    seed: 1837,
    broke:
      "voters that had yet to hear of the last entry counted as forgetful, and a deployment was founded anew while all were up",
  },
  {
    seed: 47,
    broke:
      "replicas with data and of `everywhere` were ended after a blink of their link, and when their node still held them for a lineage that yielded",
  },
  {
    seed: 474,
    broke:
      "a cohort held against one that was forgotten because it had just yielded to a third one, and brought a deleted deployment back",
  },
  {
    seed: 738,
    broke:
      "a sponsor that had stood still took its founding back when its own node was the steward already, and the published cohort had no leader",
  },
  {
    seed: 173,
    broke:
      "a voter that came back while the others were asked counted as lost, and was said to have forgotten its cohort",
  },
];
