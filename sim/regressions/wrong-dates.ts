/** Bugs in which an add-on, a loaded image, a lease or a lock believed a date from a wrong clock. */
import type { Regression } from "./regression.ts";

export const wrongDates: readonly Regression[] = [
  {
    bug: "an attempt with a future time stops the backups",
    patches: [
      {
        file: "addons/backup/schedule.ts",
        original: "isFuture(failure?.atMs ?? last?.beganMs ?? last?.atMs, nowMs)",
        replacement: "false",
      },
    ],
    testFile: "./src/addons/backup/backup.test.ts",
    testName: "backups continue on schedule",
  },
  {
    bug: "a backup with a future time postpones the stored deadline",
    patches: [
      {
        file: "addons/backup/schedule.ts",
        original: "isFuture(last.beganMs ?? last.atMs, nowMs)",
        replacement: "false",
      },
    ],
    testFile: "./src/addons/backup/backup.test.ts",
    testName: "a future time is overdue",
  },
  {
    bug: "a stopped add-on's backup with a future time is never overdue",
    patches: [
      {
        file: "client/queries/backup-status.ts",
        original: "isFuture(last?.beganMs, nowMs)",
        replacement: "false",
      },
    ],
    testFile: "./src/addons/backup/backup.test.ts",
    testName: "a future time is overdue",
  },
  {
    bug: "dates order the backups of a repository",
    patches: [{ file: "addons/backup/restic/repository.ts", original: "Number(order) || ", replacement: "" }],
    testFile: "./src/addons/backup/destinations.test.ts",
    testName: "whatever their dates",
  },
  {
    bug: "dates order the local backups",
    patches: [
      { file: "addons/backup/destinations.ts", original: '"backup", earlier)', replacement: '"backup")' },
    ],
    testFile: "./src/addons/backup/backup.test.ts",
    testName: "whatever their dates",
  },
  {
    bug: "a wrong date hides an abandonment from the backup add-on",
    patches: [
      {
        file: "addons/backup/continuity.ts",
        original: "last.abandonments?.includes(atMs) ?? ",
        replacement: "",
      },
    ],
    testFile: "./src/addons/backup/destinations.test.ts",
    testName: "stops backups until accepted",
  },
  {
    bug: "the backup add-on forgets an abandonment with an earlier date",
    patches: [{ file: "addons/backup/continuity.ts", original: ", ...(await read(key))", replacement: "" }],
    testFile: "./src/addons/backup/backup.test.ts",
    testName: "remembers abandoned data",
  },
  {
    bug: "the counters of two repositories are compared",
    patches: [
      {
        file: "addons/backup/restore-plan.ts",
        original: "rest.at(-1)?.atMs",
        replacement: "rest.at(-1)?.order",
      },
    ],
    testFile: "./src/addons/backup/destinations.test.ts",
    testName: "in one repository",
  },
  {
    bug: "a failure with a future time stops the orders of a certificate",
    patches: [
      {
        file: "addons/ingress/certificates/decide.ts",
        original: "withoutFutureTimes(stored, nowMs)",
        replacement: "stored",
      },
    ],
    testFile: "./src/addons/ingress/certificates/decide.test.ts",
    testName: "delays no order",
  },
  {
    bug: "orders with a future time fill the rate limit",
    patches: [
      {
        file: "addons/ingress/certificates/decide.ts",
        original: " && !isFuture(ms, nowMs)",
        replacement: "",
      },
    ],
    testFile: "./src/addons/ingress/certificates/decide.test.ts",
    testName: "do not count towards the rate limit",
  },
  {
    bug: "a pause with a future start stops all orders",
    patches: [
      {
        file: "addons/ingress/certificates/decide.ts",
        original: "!isFuture(pause.sinceMs ?? pause.untilMs - retryAfterMaxMs, nowMs)",
        replacement: "true",
      },
    ],
    testFile: "./src/addons/ingress/certificates/decide.test.ts",
    testName: "do not count towards the rate limit",
  },
  {
    bug: "a certificate with a future renewal time expires",
    patches: [
      {
        file: "addons/ingress/certificates/decide.ts",
        original: "!isFuture(ordered.obtainedAtMs, nowMs)",
        replacement: "true",
      },
    ],
    testFile: "./src/addons/ingress/certificates/decide.test.ts",
    testName: "renewed and polled in time",
  },
  {
    bug: "a future time stops the polls for renewal information",
    patches: [
      {
        file: "addons/ingress/certificates/renewal-info.ts",
        original: "isFuture(pollAtMs - pollMs.max, nowMs)",
        replacement: "false",
      },
    ],
    testFile: "./src/addons/ingress/certificates/decide.test.ts",
    testName: "renewed and polled in time",
  },
  {
    bug: "a step of the clock removes an unused certificate",
    patches: [
      { file: "addons/ingress/certificates/decide.ts", original: "isClockSteady && ", replacement: "" },
    ],
    testFile: "./src/addons/ingress/certificates/decide.test.ts",
    testName: "removes an unused certificate",
  },
  {
    bug: "a mark of 1970 removes an unused certificate",
    patches: [
      {
        file: "addons/ingress/certificates/decide.ts",
        original: "isFuture(notBeforeMs, unwantedSinceMs)",
        replacement: "false",
      },
    ],
    testFile: "./src/addons/ingress/certificates/decide.test.ts",
    testName: "removes an unused certificate",
  },
  {
    bug: "a declared certificate stays unserved after the clock is set back",
    patches: [
      {
        file: "addons/ingress/certificates/declared.ts",
        original: "isFuture(this.#updatedMs, nowMs)",
        replacement: "false",
      },
    ],
    testFile: "./src/addons/ingress/wrong-clock.test.ts",
    testName: "the clock is set back",
  },
  {
    bug: "a date decides when a reserved host is released",
    patches: [
      { file: "addons/ingress/controller-state.ts", original: "      reservedForMs,\n", replacement: "" },
    ],
    testFile: "./src/addons/ingress/wrong-clock.test.ts",
    testName: "stays reserved for 10 minutes",
  },
  {
    bug: "a step of the clock undoes an atomic release",
    patches: [{ file: "addons/gitops/atomic.ts", original: "performance.now()", replacement: "Date.now()" }],
    testFile: "./src/addons/gitops/atomic.test.ts",
    testName: "a step of the wall clock",
  },
  {
    bug: "a phase with a future start stops the creation of machines",
    patches: [
      {
        file: "addons/machines/decide.ts",
        original: "isFuture(machine.sinceMs, seen.nowMs)",
        replacement: "false",
      },
    ],
    testFile: "./sim/addons/machines.test.ts",
    testName: "with a future time",
  },
  {
    bug: "a failure with a future time stops the creation of machines",
    patches: [
      { file: "addons/machines/decide.ts", original: "isFuture(failure?.atMs, nowMs)", replacement: "false" },
    ],
    testFile: "./sim/addons/machines.test.ts",
    testName: "with a future time",
  },
  {
    bug: "the waits of the machines add-on follow the wall clock",
    patches: [
      {
        file: "addons/machines/run.ts",
        original: "performance.timeOrigin + performance.now()",
        replacement: "Date.now()",
      },
    ],
    testFile: "./src/cli/addons/machines.test.ts",
    testName: "ignores a step of the wall clock",
  },
  {
    bug: "a future time holds back notifications",
    patches: [
      { file: "addons/notify/notifier.ts", original: "this.#resetFutureTimes(nowMs);", replacement: "" },
    ],
    testFile: "./src/addons/notify/notifier.test.ts",
    testName: "repeatedly set back",
  },
  {
    bug: "a death with a future time is reported again and again",
    patches: [{ file: "addons/notify/findings.ts", original: " && !isFuture(atMs, nowMs)", replacement: "" }],
    testFile: "./src/addons/notify/notifier.test.ts",
    testName: "repeatedly set back",
  },
  {
    bug: "the wall clock decides which loads a prune removes",
    patches: [
      {
        file: "node/images/loaded/loaded-images.ts",
        original: "this.record.knownForMs(load)",
        replacement: "this.#ports.clock.wallMs() - load.version",
      },
    ],
    testFile: "./sim/deployments/builds.test.ts",
    testName: "whatever the clocks show",
  },
  {
    bug: "an earlier removal removes a repeated load",
    patches: [
      {
        file: "node/images/loaded/load-record.ts",
        original: "isRepeated ? this.#nextVersion() : written.version",
        replacement: "written.version",
      },
    ],
    testFile: "./sim/deployments/builds.test.ts",
    testName: "a later load of the same image",
  },
  {
    bug: "a new secret loses to a removed one with a future time",
    patches: [
      {
        file: "node/configs/config-requests.ts",
        original: "...heldTimes(views, key.name)",
        replacement: "0",
      },
    ],
    testFile: "./sim/deployments/builds.test.ts",
    testName: "a removed secret with a future time",
  },
  {
    bug: "a node with a wrong clock takes the block of a live node",
    patches: [
      {
        file: "node/network/blocks/block-lease.ts",
        original: "await this.#mayUse(held.node, block)",
        replacement: "false",
      },
    ],
    testFile: "./src/node/network/blocks/block-lease.test.ts",
    testName: "no block of a live node",
  },
  {
    bug: "a lease from a clock that was ahead keeps its block for a year",
    patches: [
      {
        file: "node/network/blocks/block-lease.ts",
        original: "isFuture(held.untilMs - leaseMs, nowMs)",
        replacement: "false",
      },
    ],
    testFile: "./src/node/network/blocks/block-lease.test.ts",
    testName: "a clock that was ahead",
  },
  {
    bug: "a fence falls after a deletion, because the clock was ahead",
    patches: [
      {
        file: "core/cohort/log/entry-flags.ts",
        original: "return locks?.epoch === epoch ?",
        replacement: "return true ?",
      },
    ],
    testFile: "./sim/storage/locks.test.ts",
    testName: "deleting the store shortens no lease",
  },
  {
    bug: "the NATS add-on skips the new events of a leader whose clock is behind",
    patches: [
      { file: "addons/nats/run.ts", original: "(unsure?.includes(line.event) ?? true)", replacement: "true" },
    ],
    testFile: "./src/addons/nats/nats.test.ts",
    testName: "before the stream's oldest message",
  },
];
