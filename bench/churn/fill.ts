/**
 * Fills a stopped agent's data directory up to the real bounds, as 10,000 deleted services would. Real rounds
 * would take hours.
 */
import { cpSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { ServiceAddresses, unusedKept } from "../../src/adapters/fabrics/host/services/service-addresses.ts";
import { fileLogArchiveDefaults } from "../../src/adapters/runtimes/log-archive/file-log-archive.ts";
import { SqliteStore } from "../../src/adapters/stores/sqlite-store.ts";
import { directoryDefaults } from "../../src/core/directory/protocol.ts";
import { rowsOf } from "../../src/core/directory/rows.ts";
import { supervisorDefaults } from "../../src/core/supervisor/options.ts";
import { defined } from "../../src/model/assert.ts";
import type { CohortRecord } from "../../src/model/cohort/cohort-record.ts";
import { groupIdOf, type NodeId } from "../../src/model/ids.ts";
import { recordsOf } from "../../src/node/fleet/directory/cohort-records.ts";
import type { StoreWrite } from "../../src/ports/store.ts";
import { encode } from "../../src/wire/encoding/codec.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";

/** Returns the tombstone of a deployment. Two namespaces share them, because one record holds fewer. */
function deleted(number: number, voters: readonly NodeId[]): CohortRecord {
  const [namespace, name] = [number % 3 === 0 ? "other" : "default", `deleted-${number}`];
  const deployment = deploymentIdOf(namespace, name);
  const group = groupIdOf(deployment, 1, deployment.slice(0, 8));
  const founder = defined(voters[0], "a node");
  return { deployment, namespace, name, group, epoch: 1, version: 3, founder, voters, deleted: true };
}

/** The agent must have archived the log of at least one container. */
export async function fillToBounds(dataDirectory: string, nodes: readonly NodeId[]): Promise<void> {
  const records = Array.from({ length: directoryDefaults.tombstonesMax }, (_, at) => deleted(at, nodes));
  const rows = records.flatMap(recordsOf).flatMap((record) => rowsOf(record));
  const promises = records.slice(0, supervisorDefaults.tombstonesMax).map(({ group }) => `${group}/1`);
  const store = SqliteStore.open(dataDirectory);
  await store.commit([
    ...rows.map(({ key, record }, at): StoreWrite => {
      return { kind: "put", table: "directory", key, value: encode({ ...record, serial: 100 + at }) };
    }),
    ...promises.map((promise): StoreWrite => {
      const value = encode({ kind: "tombstone", promise, atMs: Date.now() });
      return { kind: "put", table: "promises", key: promise, value };
    }),
  ]);
  await store.close();

  const addresses = new ServiceAddresses(join(dataDirectory, "network/services/addresses"), () => "");
  for (const { deployment } of records.slice(0, 2 * unusedKept)) addresses.of(deployment, () => true);

  const logs = new Bun.Glob("**/old-logs/*/*/meta.json").scanSync({ cwd: dataDirectory, absolute: true });
  const log = dirname(defined([...logs][0], "an old log"));
  for (let at = readdirSync(dirname(log)).length; at < fileLogArchiveDefaults.filesMax; at++)
    cpSync(log, `${log}-${at}`, { recursive: true });
}
