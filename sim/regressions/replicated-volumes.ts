/** Patches that each remove one safeguard of a replicated volume's good copy. The test's name gives the case. */
import type { Regression } from "./regression.ts";

type Row = readonly [testName: string, file: string, original: string, replacement: string];

const machine = "core/replication/primary.ts";
const node = "node/replication";
const qemu = "adapters/replicated-disks/qemu";

const rowsByTestFile: Readonly<Record<string, readonly Row[]>> = {
  "./sim/network/lost-backends.test.ts": [
    ["a shared volume's user", "node/network/services/lost-backends.ts", "removed.graceMs = 0", "continue"],
  ],
  "./sim/storage/fast-failover.test.ts": [
    ["F2", "core/cohort/log/apply-promises.ts", "!mayBreakEarly(draft.base, promise, generation)", "false"],
    ["F4", "core/cohort/leader/replica-controller.ts", "!leased.has(slot)", "true"],
    ["planned restart", "core/cohort/storage/early-break.ts", "=== restartLeaseMs", "=== 0"],
  ],
  "./sim/replication/regressions.test.ts": [
    ["only its server sees", `${node}/secondary.ts`, "await this.#store(id, {});", ""],
    ["the empty copy", "model/storage/replication.ts", "wasEmpty === true &&", "false &&"],
  ],
  "./sim/storage/copy-damage.test.ts": [
    ["truncated as its link breaks", machine, 'this.#enter("prove")', 'this.#enter("begin")'],
    [
      "truncated in use",
      `${node}/secondary.ts`,
      "if (fault !== undefined) throw new Error(fault.detail);",
      "",
    ],
    ["truncated in use", "core/replication/secondary.ts", "hasImageFault || ", ""],
    ["deletion of both images", machine, 'health === "damaged"', "false"],
    ["without an inode starts", `${node}/promotion.ts`, 'other.health !== "damaged"', "false"],
    [
      "not repaired while",
      `${node}/promotion.ts`,
      'other.health !== "damaged"',
      'other.health === "healthy"',
    ],
    ["not exported while", `${node}/promotion.ts`, "(this.#other ?? this.#silent)", "this.#silent"],
    ["exports no damaged copy", `${node}/promotion.ts`, " ?? this.#silent", ""],
    ["repairs no damaged copy", `${node}/promotion.ts`, "this.#silent = report.node", "void 0"],
    ["starts on the equal copy", `${node}/handover.ts`, "? twin :", "? undefined :"],
    ["needed a repair", `${node}/link.ts`, "isInDoubt(metadata)", "false"],
    ["resync dies", `${node}/promotion.ts`, "await disks.undoResync(this.#id)", "void 0"],
    ["resync dies", "node/cohorts/copy-survey.ts", "(beforeResync ?? metadata)", "metadata"],
    ["resync is truncated", `${node}/link.ts`, "await this.#nextRevision({ ...trusted, ancestry })", "{}"],
    ["boots a little later", `${node}/promotion.ts`, "provesRestore(report?.copy, version)", "false"],
    ["boots a little later", `${node}/promotion.ts`, "timing.peerWaitMs", "0"],
    ["has started alone", "core/replication/ancestry.ts", "provesRestore(other, start)", "false"],
    ["has failed over", `${node}/link.ts`, "omitUndefined({ unconfirmedStarts })", "{}"],
    ["has failed over", `${node}/promotion.ts`, "-unconfirmedStartsMax", "-1"],
    ["known to differ", `${node}/secondary.ts`, "call.hasDifference === true", "false"],
    ["known to differ", machine, " && !this.#hasDifference", ""],
    ["a third machine has replaced", `${node}/link.ts`, "return difference !== undefined", "return false"],
    ["during a clean start", "core/replication/start.ts", ", other.earlierPeerRevision]", "]"],
    ["on a failing disk", `${node}/promotion.ts`, "isCurrent || record === undefined", "isCurrent"],
    ["restore during a move", machine, "isLinked && ", 'stage === "synced" && '],
    ["the other is intact", `${node}/promotion.ts`, "before.isModified === true", "false"],
    ["are not exported", `${node}/promotion.ts`, "record?.difference !== undefined", "false"],
    ["outlasts a deletion", `${node}/link.ts`, "this.#isLogNew()", "false"],
    ["wait for the choice", "core/cohort/storage/secondary-watch.ts", "hasUndecidedCopies(record)", "false"],
    ["wait for the choice", "core/cohort/storage/apply-roles.ts", "hasUndecidedCopies(record)", "false"],
    ["finds silent damage", machine, " && !this.#awaitsVerification", ""],
    ["finds silent damage", "core/cohort/storage/apply-verification.ts", "endsMove ?", "false ?"],
    ["disk fails", `${node}/secondary.ts`, "call.probes !== undefined", "call.probes === true"],
    ["deleted during its mount", `${node}/promotion.ts`, "lateFault !== undefined", "false"],
    ["is no difference", `${node}/verifier.ts`, "await this.#ports.disks.drain(this.#id);", ""],
    [
      "expires only while",
      `${node}/secondary.ts`,
      "copies.setAside(call, { expires: true })",
      "copies.remove(copy)",
    ],
    ["expires only while", `${node}/replication.ts`, "await this.#isDispensable(metadata)", "true"],
  ],
  "./sim/storage/copy-disks.test.ts": [
    ["daemon hangs", machine, 'health === "healthy"', "false"],
    ["30000 ms", machine, 'health === "healthy"', "true"],
    ["8000 ms", machine, "this.#health.probeMsSince(since)", "0"],
    ["disk hangs", `${node}/replication.ts`, "this.#copies.checks.unlessHung(id, done)", "done"],
    ["take few turns", `${node}/handover.ts`, "staysCurrent: true", ""],
    ["take few turns", `${node}/handover.ts`, "timing.handoverMs", "0"],
    [
      "replica afterwards",
      `${node}/replication.ts`,
      "this.#ports.mountFailed(terms.id, hungFault.detail);",
      "",
    ],
    [
      "container is created",
      `${node}/replication.ts`,
      "this.#copies.checks.unlessHung(id, directory)",
      "directory",
    ],
    ["failsMounts", "core/cohort/storage/copy-choice.ts", "node === record.failedOn", "false"],
    ["dies again soon", `${node}/handover.ts`, "this.#failedAt.has(id)", "false"],
    ["during its probe", `${node}/primary.ts`, 'request.kind === "begin"', "false"],
    ["has not grown", `${node}/primary.ts`, "this.#grownBytes ?? 0", "this.#grownBytes ?? Infinity"],
  ],
  "./sim/storage/copy-planned-work.test.ts": [
    ["drained secondary takes over", machine, "this.#former = this.#peer;", "return this.#goAlone();"],
    ["its replacement dies", machine, 'isResponding && this.#isBetween("link", "finish")', "false"],
    ["only one image", `${node}/secondary.ts`, "removable.pop()", "undefined"],
    ["dies during a clean start", `${node}/promotion.ts`, "keeps || undefined", "undefined"],
    ["new agent: false", machine, "if (this.#kept !== undefined) {", "if (false) {"],
    ["new agent: true", `${node}/replication.ts`, "mount?.isUnused === true", "false"],
  ],
  "./sim/storage/periodic-sync.test.ts": [
    ["never synced", `${node}/periodic-sync.ts`, "await disks.syncFileSystem(this.#id);", ""],
  ],
  "./sim/cohorts/voters.test.ts": [
    ["survives the loss", "core/cohort/voters.ts", "?.isDraining === true", " === null"],
    ["restarted sole voter", "node/cohorts/raft/member-role.ts", "this.#progress.clear();", ""],
  ],
  "./sim/deployments/exclusive.test.ts": [
    ["cannot record", "core/supervisor/machine.ts", "this.#leaseFailed(input, now)", "undefined"],
  ],
  "./src/cli/volumes/volume-verify.test.ts": [
    ["a drain and down", "client/waiting/drained.ts", "includes(own.nodeName)", 'includes("")'],
    ["a drain and down", "node/requests/shutdown/hand-over-copies.ts", "differing !== undefined", "false"],
  ],
  "./src/core/replication/primary.test.ts": [
    ["is not repeated", machine, " && isNew", " && false"],
    ["count as a hang", "core/replication/disk-health.ts", "if (isAlone)", "if (false)"],
  ],
  "./src/core/cohort/storage/copies.test.ts": [
    ["has failed before", "core/cohort/storage/apply-roles.ts", "basis, failedOn: undefined", "basis"],
    ["has failed before", "core/cohort/storage/apply-roles.ts", "to, failedOn: undefined", "to"],
    ["old refusal", "core/cohort/scheduling/data-node-scheduler.ts", " && !waits(slot)", ""],
  ],
  "./src/core/replication/start.test.ts": [
    ["was moving", "core/replication/start.ts", " && !thirds.includes(node)", ""],
  ],
  "./test/contract/replicated-disks.qemu.test.ts": [
    ["fails no write", `${qemu}/secondary/server.ts`, "await killOnEvent(run, events.fd);", ""],
    ["is undone", `${qemu}/qemu-disks.ts`, "?.saveBefore(image, patch)", ""],
    ["is undone", `${qemu}/qemu-disks.ts`, "await undo?.startForLink();", ""],
    ["is undone", `${qemu}/secondary/undo-log.ts`, "writethrough: true", "writethrough: false"],
    ["a full disk takes", `${qemu}/image/copy-record.ts`, "rename(former, spare)", "Promise.resolve()"],
    ["until it is accepted", `${qemu}/image/copy-directory.ts`, "found.revision < stamp.revision", "false"],
    [
      "only on request",
      `${qemu}/image/ext4.ts`,
      'await runCheck(device, "-fn", hasRecordedError ? {} : { timeoutMs: scanTimeoutMs });',
      "",
    ],
    ["without a superblock", `${qemu}/qemu-disks.ts`, " ?? superblockFault(copy)", ""],
    ["without a superblock", `${qemu}/image/ext4.ts`, "exitCode !== 0 &&", "false &&"],
    ["a hung daemon", `${qemu}/qemu-disks.ts`, "await primary.daemon.ping();", ""],
  ],
  "./test/contract/store.sqlite.test.ts": [
    ["every freed block", "adapters/stores/sqlite-store.ts", '"r+"', '"w"'],
  ],
  "./test/integration/full-disk.test.ts": [
    [
      "releases its volumes",
      "adapters/runtimes/monitored/bundle/hanging-mounts.ts",
      "truncateSync(fileOf(paths))",
      'writeIfChanged(fileOf(paths), "{}")',
    ],
    ["the overlay network", "linux/files.ts", "readIfExists(path) === text", "false"],
  ],
  "./test/integration/replicated-disks-sync.test.ts": [
    ["a slow sync", `${qemu}/primary/primary-mount.ts`, "await this.sync.settled();", ""],
  ],
  "./test/integration/replicated-disks.test.ts": [
    ["has no earlier state", `${qemu}/image/copy-directory.ts`, "!isUndoLogComplete(this.path)", "false"],
    ["an ext4 error", `${qemu}/image/ext4.ts`, "if (hasRecordedError)", "if (false)"],
    ["its time limit", `${qemu}/image/ext4.ts`, 'stdout.includes("? no")', "false"],
    ["is not listed", `${qemu}/qemu-disks.ts`, "copies.push(copy);", "{} copies.push(copy);"],
    [
      "another program writes",
      `${qemu}/image/copy-directory.ts`,
      "secondsOf(file) === record.closedAt",
      "true",
    ],
    ["outgrows its space", `${qemu}/secondary/undo-log.ts`, "--fsize=${limitBytes}", "--fsize=unlimited"],
  ],
};

export const replicatedVolumes: readonly Regression[] = Object.entries(rowsByTestFile).flatMap(
  ([testFile, rows]) =>
    rows.map(([testName, file, original, replacement]) => ({
      bug: `${file} has "${replacement}" instead of "${original}" (${testName})`,
      patches: [{ file, original, replacement }],
      testFile,
      testName,
      isNameGenerated: true,
    })),
);
