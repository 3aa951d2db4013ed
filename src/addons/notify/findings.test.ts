import { expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { FleetState } from "./fleet-state.ts";
import { watchFleet } from "../../client/streams/watch-fleet.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { findingsOf } from "./findings.ts";
import { backupStatusKey } from "../../client/queries/backup-status.ts";
import { readStoppedBackups } from "./stopped-backups.ts";

test("a problem of a shared replicated volume is reported under the name of the volume", async () => {
  const node = await createMemoryNode();
  const end = new AbortController();
  try {
    await node.muster(
      "apply -f - --wait",
      "{volume: up, copies: 2, storage: 64Mi}\n---\n{name: web, image: web, mounts: [{volume: up, target: /up, shared: true}]}",
    );
    const state = new FleetState();
    const client = new MusterClient(node.socketPath);
    for await (const line of watchFleet(client, { kinds: ["deployment", "node"] }, { signal: end.signal })) {
      state.apply(line);
      if ("synced" in line) break;
    }
    const unwell = [...findingsOf(state, 0, () => 0).values()].filter((one) => one.state === "unwell");
    expect(unwell).toMatchObject([
      {
        about: "volume",
        name: "default/up",
        headline: expect.stringMatching(/^volume default\/up: one current copy.*\(primary on n1\)$/),
      },
    ]);
  } finally {
    end.abort();
    await node.close();
  }
});

test("the backups of a stopped add-on are reported once they are overdue", async () => {
  const node = await createMemoryNode();
  const end = new AbortController();
  try {
    await node.muster(
      "apply -f - --wait",
      "{name: backup, image: web, replicas: 0, api: fleet, labels: {muster.program: backup}}",
    );
    const client = new MusterClient(node.socketPath);
    const data = [
      { of: { namespace: "default", name: "db" }, replicas: [0], sharedVolumes: [], overdueAtMs: 1_000 },
    ];
    await client.stores.put(
      { namespace: "default", name: "backup" },
      backupStatusKey,
      JSON.stringify({ hasRepository: true, data }),
    );
    const state = new FleetState();
    for await (const line of watchFleet(client, { kinds: ["deployment"] }, { signal: end.signal })) {
      state.apply(line);
      if ("synced" in line) break;
    }
    const findingAt = (nowMs: number) => findingsOf(state, nowMs, () => 0).get("default/backup");
    expect(findingAt(999)?.state).toBe("unsettled");
    await readStoppedBackups(client, state);
    expect(findingAt(999)).toMatchObject({ state: "well", headline: "default/backup was stopped" });
    expect(findingAt(1_000)).toMatchObject({
      state: "unwell",
      headline: "default/backup is stopped, and these backups are overdue: default/db",
      details: ["next: muster scale backup -n default 1"],
    });
  } finally {
    end.abort();
    await node.close();
  }
});
