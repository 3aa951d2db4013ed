/** No copy is overwritten, discarded or expired unless another one descends from it (V12). */
import type { Regression } from "./regression.ts";

type Row = readonly [bug: string, testName: string, file: string, original: string, replacement: string];

const rule = "core/replication/ancestry.ts";
const node = "node/replication";

const rows: readonly Row[] = [
  [
    "a voter that has only an earlier lineage's log blocks the automatic recovery",
    "before an earlier recovery",
    "core/bootstrap/recovery/quorum-recovery.ts",
    "log?.group !== record.group",
    "log === undefined",
  ],
  [
    "a restart switches to the other side of a split",
    "stays on its side",
    `${node}/promotion.ts`,
    "isLogBehind && !isSplit",
    "isLogBehind",
  ],
  [
    "a replica never starts if the other side of a split has more revisions (seed 903736013)",
    "more revisions of that generation",
    `${node}/promotion.ts`,
    " && (isCurrent || !isSplit)",
    "",
  ],
  [
    "a new deployment switches to the other side of a split",
    "stays on its side",
    "core/replication/start.ts",
    "if (isSplit === true) return false;",
    "",
  ],
  [
    "a resync overwrites a copy on an unknown branch",
    "after 1 restarts",
    rule,
    "common?.id !== theirs.branch.id) return split",
    "common?.id !== theirs.branch.id) return undefined",
  ],
  [
    "a resync overwrites a copy that stayed on a branch for more generations",
    "two clean restarts",
    rule,
    "number >= common.next",
    "false",
  ],
  [
    "a resync overwrites a copy that has seen later revisions of a branch",
    "ahead by a resync",
    rule,
    "provesRestore(other, common.last)",
    "false",
  ],
  [
    "restarts evict the branch of an absent copy",
    "more restarts than the list holds",
    rule,
    "Math.max(0, unheld)",
    "0",
  ],
  [
    "an old copy expires although the current copies lack its writes",
    "lack its writes",
    rule,
    " && splitOf(source, other) === undefined",
    "",
  ],
  [
    "an exported image expires before an absent copy is checked",
    "until the user removes it",
    `${node}/replication.ts`,
    "(await discardAfterExport(this.#ports, metadata)) && isExpired",
    "(await discardAfterExport(this.#ports, metadata), isExpired)",
  ],
  [
    "an export discards a copy with later writes",
    "until the user removes it",
    `${node}/link.ts`,
    "splitOf(exported, copy) === undefined",
    "true",
  ],
  [
    "a rejected copy stays in place beside a third one",
    "a choice makes that an old copy",
    `${node}/secondary.ts`,
    "isChosenOver(call, copy.metadata)",
    "false",
  ],
  [
    "a running primary forgets that a user has chosen its copy",
    "starts on the primary's copy",
    `${node}/primary.ts`,
    "rejected: [stored.lineage]",
    "",
  ],
  [
    "a new primary forgets that a user has chosen its copy",
    "starts on the secondary's copy",
    `${node}/promotion.ts`,
    "after.verification !== undefined",
    "false",
  ],
];

export const copyAncestry: readonly Regression[] = rows.map(
  ([bug, testName, file, original, replacement]) => ({
    bug,
    patches: [{ file, original, replacement }],
    testFile: "./sim/storage/copy-ancestry.test.ts",
    testName,
    isNameGenerated: true,
  }),
);
