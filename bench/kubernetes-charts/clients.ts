/** Runs client.bash on every machine, and compares what was acknowledged with what is stored. */
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { waitFor } from "../../test/wait-for.ts";
import { eventually, type Cluster } from "./cluster.ts";
import { upgradeTag } from "./images.ts";
import { createStream, storedMessages } from "./nats.ts";

const servers = ["nats", "postgres"] as const;
const login = ["--host=postgres", "--username=postgres"];

/** The directory is outside all machines, so a power loss does not affect it. */
const notesOf = (cluster: Cluster): string => join(cluster.fleet.directory, "notes");

export async function startClients(cluster: Cluster): Promise<void> {
  const path = notesOf(cluster);
  mkdirSync(path, { recursive: true });
  for (const server of servers)
    for (const machine of cluster.fleet.machines) writeFileSync(join(path, `${server}-${machine}`), "");
  await cluster.api.kubectl(
    "apply -f -",
    `apiVersion: apps/v1
kind: DaemonSet
metadata: {name: client}
spec:
  selector: {matchLabels: {app: client}}
  template:
    metadata: {labels: {app: client}}
    spec:
      volumes: [{name: notes, hostPath: {path: ${path}}}]
      containers:
        - name: client
          image: postgres:${upgradeTag}
          command: [bash, /client.bash]
          volumeMounts: [{name: notes, mountPath: /notes}]
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: postgres, key: POSTGRES_PASSWORD}}}`,
  );
  await cluster.api.kubectl("rollout status daemonset/client --timeout=5m");
  await cluster.inClient(
    "psql",
    ...login,
    "-c",
    "CREATE TABLE IF NOT EXISTS written (token text PRIMARY KEY)",
  );
  await createStream(cluster);
}

export function pausePublishing(cluster: Cluster): Disposable {
  const path = join(notesOf(cluster), "pause-nats");
  writeFileSync(path, "");
  return { [Symbol.dispose]: () => rmSync(path) };
}

async function storedRows(cluster: Cluster): Promise<readonly string[]> {
  await cluster.inClient(
    "pg_amcheck",
    ...login,
    "--install-missing",
    "--heapallindexed",
    "--table=written",
    "postgres",
  );
  return (await cluster.inClient("psql", ...login, "-Atc", "SELECT token FROM written")).split("\n");
}

/** Checks that every machine with power can write, and that no acknowledged write is lost. */
export async function checkWrites(cluster: Cluster): Promise<void> {
  for (const server of servers) {
    const tokensOf = (machine: string): readonly string[] =>
      readFileSync(join(notesOf(cluster), `${server}-${machine}`), "utf8")
        .split("\n")
        .slice(0, -1);
    for (const machine of cluster.machinesOn) {
      const before = tokensOf(machine).length;
      await waitFor(
        `the client on ${machine} writes to ${server}`,
        () => tokensOf(machine).length > before + 1,
      );
    }
    const acknowledged = cluster.fleet.machines.flatMap(tokensOf);
    const read = server === "nats" ? storedMessages : storedRows;
    const stored = new Set(await eventually(`${server} returns its data`, () => read(cluster)));
    const lost = acknowledged.filter((token) => !stored.has(token));
    assert(lost.length === 0, `${server} lost ${lost.length} acknowledged writes, starting with ${lost[0]}`);
    console.log(`  ${server} has all ${acknowledged.length} acknowledged writes`);
  }
}
