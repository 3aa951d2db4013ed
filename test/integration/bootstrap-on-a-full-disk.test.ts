import { expect, test } from "bun:test";
import { MemoryDisk, MemoryStore } from "../../src/adapters/stores/memory-store.ts";
import { LineLogger } from "../../src/adapters/system/line-logger.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { SystemEntropy } from "../../src/adapters/system/system-entropy.ts";
import { bootstrapState } from "../../src/core/consensus/bootstrap.ts";
import { createSpreadPolicy } from "../../src/core/placement/policy.ts";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import type { CohortRecord } from "../../src/model/cohort/cohort-record.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { CohortMembers } from "../../src/node/cohorts/cohort-members.ts";
import { Turn } from "../../src/node/turn/turn.ts";

const self = "a".repeat(32);
const deployment = "d".repeat(32);
const record: CohortRecord = {
  deployment,
  namespace: "default",
  name: "web",
  group: `${deployment}.1.00000001`,
  epoch: 1,
  version: 1,
  founder: self,
  voters: [self],
  deleted: false,
};

test("a create that fails on a full disk leaves nothing behind once space is available", async () => {
  const disk = new MemoryDisk();
  const store = new MemoryStore({ disk });
  const clock = new SystemClock();
  const logger = new LineLogger({ clock, write: () => {} }, { level: "error", format: "json", fields: {} });
  const turn = new Turn({ store, clock, logger });
  const groups = new CohortMembers(
    {
      turn,
      clock,
      logger,
      store,
      entropy: new SystemEntropy(),
      policy: createSpreadPolicy(createRng(1)),
      fleet: () => ({ alive: [], suspect: [], dead: [] }),
      peers: { call: () => Promise.reject(new Error("no network")) },
      publishRecord: () => {},
    },
    { self, log: logDefaults },
  );
  groups.register({
    send: () => {},
    sendWake: () => undefined,
    pendingCall: () => {},
    overruled: () => {},
    forgotten: () => {},
    discarded: () => {},
    confirm: async () => true,
  });
  disk.isFull = true;
  const snapshot = defined(bootstrapState([self], new Uint8Array()).snapshot, "a snapshot");
  const outcome = groups.bootstrap(record, snapshot, self).then(
    () => "founded",
    (error: unknown) => String(error),
  );
  await groups.abandon(record.group, record.founder);
  disk.isFull = false;
  expect(await outcome).toContain("was cancelled");
  expect(groups.all()).toEqual([]);
  expect(await store.scan("snapshots")).toEqual([]);
  expect(await store.scan("hard-states")).toEqual([]);
  groups.close();
  await turn.close();
});
