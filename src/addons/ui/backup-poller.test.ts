/** Tests what a viewer sees of backups, in the dashboards and in `volume ls`, while the add-on is stopped. */
import { afterAll, expect, test } from "bun:test";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { backupStatusKey } from "../../client/queries/backup-status.ts";
import { watchFleet } from "../../client/streams/watch-fleet.ts";
import { formatBackup, formatCheckedBackup } from "../../format/backup-summary.ts";
import { defined } from "../../model/assert.ts";
import { rootCaller } from "../../model/permissions/caller.ts";
import { BackupPoller } from "./backup-poller.ts";
import type { BackupsLine } from "./state/dashboard-state.ts";

const node = await createMemoryNode();
const [root, viewer] = [userAt(node, rootCaller), userAt(node, { name: "ann", role: "viewer" })];
afterAll(() => Promise.all([root.close(), viewer.close()]).then(() => node.close()));

await node.muster(
  "apply -f - --wait",
  "{name: db, image: web, mounts: ['data:/data', {volume: tmp, target: /t, cache: true}]}",
);
await node.muster(
  "apply -f -",
  "{name: backup, image: web, replicas: 0, api: fleet, labels: {muster.program: backup}}",
);

const dayMs = 86_400_000;
const last = { id: "a", atMs: Date.now() - 9 * dayMs, bytes: 1 };
const entry = {
  of: { namespace: "default", name: "db" },
  replicas: [0],
  sharedVolumes: [],
  overdueAtMs: Date.now() + dayMs,
};

async function poll(): Promise<BackupsLine> {
  const emitted = Promise.withResolvers<BackupsLine>();
  const poller = new BackupPoller(viewer, emitted.resolve);
  for await (const line of watchFleet(
    viewer.client,
    { kinds: ["deployment"] },
    { signal: new AbortController().signal },
  )) {
    poller.handle(line);
    if ("synced" in line) break;
  }
  return emitted.promise;
}

test.each([
  ["unknown", { data: "damaged" }],
  ["none", { data: [] }],
  ["pending", { data: [entry] }],
  ["pending", { data: [{ ...entry, last: { ...last, volumes: ["former"] } }] }],
  ["9d ago", { data: [{ ...entry, last }] }],
  ["9d ago (local only)", { data: [{ ...entry, last }], hasRepository: false }],
  ["overdue, last 9d ago", { data: [{ ...entry, last, overdueAtMs: 0 }] }],
  ["damaged, last 9d ago", { data: [{ ...entry, last }], check: { atMs: 1, damage: "a pack is damaged" } }],
  ["9d ago (data replaced)", { data: [{ ...entry, last, changed: { volumes: ["data"], since: "b" } }] }],
  ["failed, none yet", { data: [{ ...entry, failure: { atMs: 0, message: "", count: 1 } }] }],
])("a viewer sees '%s' for the data, and no backup for a cache", async (text, status) => {
  await root.client.stores.put(
    { namespace: "default", name: "backup" },
    backupStatusKey,
    JSON.stringify({ hasRepository: true, ...status }),
    {},
  );
  const backup = defined((await poll()).backups["default/db"], "a backup");
  expect(formatBackup(backup, Date.now())).toBe(text);
  const lines = (await viewer.muster("volume ls")).out.trim().split("\n");
  expect(lines.map((line) => line.split(/ {2,}/)[7])).toEqual(["BACKUP", text, "none"]);
  expect(JSON.parse((await viewer.muster("volume ls --json")).out)).toContainEqual(
    expect.objectContaining({ volume: "data", backup }),
  );
});

test.each([
  ["never", "9d ago; never checked", undefined],
  ["3d ago", "9d ago; checked 3d ago", { atMs: Date.now() - 3 * dayMs }],
])("a viewer sees '%s' as the time of the last check", async (cell, text, check) => {
  const status = { hasRepository: true, data: [{ ...entry, last }], check };
  await root.client.stores.put(
    { namespace: "default", name: "backup" },
    backupStatusKey,
    JSON.stringify(status),
  );
  expect(formatCheckedBackup(defined((await poll()).backups["default/db"], "a backup"), Date.now())).toBe(
    text,
  );
  const lines = (await viewer.muster("volume ls")).out.trim().split("\n");
  expect(lines.map((line) => line.split(/ {2,}/)[8])).toEqual(["CHECKED", cell, "-"]);
});
