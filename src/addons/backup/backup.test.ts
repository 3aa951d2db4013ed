/** Tests of the add-on without restic. The long run has test/integration/backup-repository.test.ts and a lab. */
import { afterAll, beforeAll, expect, setSystemTime, spyOn, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { userAt } from "../../../test/callers.ts";
import { programCaller } from "../../model/permissions/program.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { snapshotKeyOf } from "../../client/snapshots-client.ts";
import { coverageOf, type Selection } from "../../client/queries/backup-coverage.ts";
import {
  backupStatusKey,
  type BackupStatus,
  type DataBackupStatus,
} from "../../client/queries/backup-status.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { errorMessage } from "../../model/error-message.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { snapshotMount } from "../../model/storage/snapshot-mount.ts";
import { mainContainer, singleContainer } from "../../model/deployment/template.ts";
import { formatData, type SnapshotOperation, type SnapshotView } from "../../model/storage/snapshot.ts";
import { lineageKey } from "../../model/storage/store.ts";
import type { DeploymentView } from "../../model/views.ts";
import { abandonmentsOf, discontinuityOf } from "./continuity.ts";
import { Controller } from "./controller.ts";
import { localDestination, ownSnapshots, type Destination } from "./destinations.ts";
import { reportOf } from "./report.ts";
import { acceptData, acceptKey, readRequests, requestBackup, runKey } from "./requests.ts";
import { withRepository } from "./restic/container.ts";
import { OwnRuns } from "./restic/lease.ts";
import { isDownloading, RestoreInProgress } from "./downloads.ts";
import { usageOf } from "./retention.ts";

const node = await createMemoryNode();
const self = { namespace: "default", name: "backup" };
const db = { namespace: "default", name: "db" };
const usage = { isInUse: () => true, forks: [] };
const hourMs = 3_600_000;
const yearHours = 365 * 24;
let views: readonly DeploymentView[] = [];
afterAll(() => node.close());

beforeAll(async () => {
  const shared = (volume: string) => ({ volume, target: `/${volume}`, shared: true });
  const manifests = [
    { name: "db", mounts: ["data:/data", shared("dumps")] },
    { name: "web", replicas: 2, mounts: [shared("uploads"), { volume: "tmp", target: "/tmp", cache: true }] },
    { name: "worker", mounts: [shared("uploads")] },
    { name: "copier", mounts: [shared("dumps")] },
    { name: "split", mounts: [shared("tables"), shared("wal")] },
    { name: "queue", replicas: 2, mounts: [{ volume: "data", target: "/data", perReplica: true }] },
    {
      name: "media",
      replicas: 0,
      mounts: [{ volume: "films", target: "/films", remote: { type: "nfs", device: "nas.example:/films" } }],
    },
  ];
  const text = manifests.map((one) => JSON.stringify({ image: "web", ...one })).join("\n---\n");
  expect(await node.muster("apply -f - --wait", text)).toMatchObject({ code: 0 });
  views = (await new MusterClient(node.socketPath).deployments("default")).filter(isKnown);
});

test.each<[Selection, string]>([
  [{}, "db queue queue/1 split volume:uploads"],
  [{ of: "web,copier" }, "volume:dumps volume:uploads"],
  [{ of: "volume:wal" }, "volume:wal"],
  [{ except: "db,queue,web,volume:wal" }, "volume:dumps volume:tables volume:uploads"],
])("the selection %j covers each of its volumes once", (selection, names) => {
  const covered = coverageOf(views, selection).data.map(({ of }) => formatData(of).replace("default/", ""));
  expect(covered.toSorted().join(" ")).toBe(names);
});

test("damage is a problem, and the gauges give the time of the last check", () => {
  const check = { atMs: 5_000, damage: "a pack is damaged" };
  expect(reportOf(self, { hasRepository: true, data: [], check }, undefined, 0)).toMatchObject({
    problems: [{ id: "damaged" }],
    gauges: [
      { name: "backup_last_check_timestamp_seconds", value: 5 },
      { name: "backup_damaged", value: 1 },
    ],
  });
});

test.each([
  ["add backup except=db:data", "web:/var/cache"],
  ["add backup repository=/srv/backups password=x", "expected an address"],
  ["add backup repository=rest:https://ann:sesame@backups.test password=x", "must not contain credentials"],
  ["add backup repository=s3:backups.test/shop", "requires password="],
  ["add backup repository=sftp://ann:sesame@backups.test/shop password=x", "and no password"],
  ["add backup repository=sftp:ann@backups.test:/shop password=x", "requires ssh-key="],
  ["add backup host-key=SHA256:sesame", "not a fingerprint"],
  ["add backup password=sesame", "require repository="],
  ["add backup keys=sesame", "line 1 is not NAME=VALUE"],
  ["add backup keep=0", "from 1 to 999"],
  ["add backup keep-daily=week", "from 0 to 999"],
  ["add backup check=1000", "such as 10Gi, or off"],
  ["add backup schedule=daily", "schedule:"],
  ["add backup of=bd", "of=bd matches no"],
  ["volume backup", "no backup add-on"],
  ["volume restore db --backup yesterday", "must be latest"],
  ["volume restore db --all --backup latest", "name one snapshot or backup"],
  ["volume restore --backup latest", "name one snapshot or backup"],
])("muster %s is refused", async (words, message) => {
  const { errors } = await node.muster(words);
  expect(errors).toContain(message);
  expect(errors).not.toContain("sesame");
});

/** A controller for daily backups of `selection`, with a destination that records its calls. */
function controlled(selection = "db", checked?: BackupStatus["check"][]) {
  const state = {
    nowMs: 12 * hourMs,
    error: "",
    tooLarge: "",
    isRestoring: false,
    isChanged: false,
    isRemoved: false,
    keys: [] as string[],
    listed: views as readonly ListedDeployment[],
    stored: { hasRepository: true, data: [] } as BackupStatus,
  };
  const calls: string[] = [];
  const controller = new Controller(
    {
      signal: new AbortController().signal,
      lineage: "new",
      now: () => state.nowMs,
      log: () => {},
      describe: errorMessage,
      deployments: async () => state.listed,
      requests: async () => state.keys.map((key, version) => ({ key, version })),
      removeRequest: async ({ key }) => void (state.keys = state.keys.filter((one) => one !== key)),
      save: async (status) => void (state.stored = status),
      removeLeftovers: async () => {},
      checks: checked && {
        async run() {
          calls.push(state.stored.waiting === "reading the repository back" ? "check" : "silent check");
          return { check: checked.shift() };
        },
      },
      destination: {
        open: async ({ mayCreate }) => void calls.push(mayCreate ? "create" : "open"),
        async take({ of }, { isAlone }) {
          const name = of.name ?? of.volume;
          if (selection !== "db") calls.push(`take:${name}`);
          if (!isAlone && name === state.tooLarge) throw new Error("no room");
          return { id: "", of, name: "", atMs: 0, volumes: [], bytes: 1, node: "n1", nodeName: "n1" };
        },
        async save(_data, _snapshot, isAccepted) {
          calls.push(isAccepted ? "force" : "save");
          if (state.error !== "") throw new Error(state.error);
          const changed = state.isChanged && !isAccepted ? { volumes: ["data"], since: "0" } : undefined;
          // The node with the data has a clock that is behind.
          return { id: "1", atMs: state.nowMs - 60_000, bytes: 1, changed };
        },
        async expire() {
          calls.push("expire");
          if (state.isRestoring) throw new RestoreInProgress();
        },
        inventory: async () => (state.isRemoved ? [] : undefined),
      },
    },
    { of: selection, schedule: "0 0 * * *" },
    state.stored,
  );
  const roundAt = async (hours: number): Promise<string> => {
    state.nowMs = hours * hourMs;
    await controller.round();
    return calls.splice(0).join(" ");
  };
  const problemsAt = (hours: number) =>
    reportOf(self, state.stored, undefined, hours * hourMs).problems.map(({ id }) => id);
  return { state, controller, roundAt, problemsAt };
}

test("a backup runs at the installation, on schedule, once after downtime, and on request", async () => {
  const { state, roundAt, problemsAt } = controlled();
  expect(await roundAt(12)).toBe("create save expire");
  expect(await roundAt(23)).toBe("");
  expect([problemsAt(29), problemsAt(30)]).toEqual([[], ["overdue default/db"]]);
  for (const hours of [24, 200])
    expect([await roundAt(hours), await roundAt(hours)]).toEqual(["open save expire", ""]);
  state.keys = [runKey(db)];
  expect(await roundAt(201)).toBe("open save expire");
  expect(state.keys).toEqual([]);
});

test("a round takes all snapshots before it saves one, and takes a snapshot without room afterwards", async () => {
  const { state, roundAt, problemsAt } = controlled("db,split,web");
  expect(await roundAt(12)).toBe("create take:db take:split take:uploads save save save expire");
  state.tooLarge = "db";
  expect(await roundAt(24)).toBe("open take:db take:split take:uploads save save take:db save expire");
  expect(problemsAt(24)).toEqual([]);
});

test("a failure is stored, removes no backup, and is retried with a backoff", async () => {
  const { state, roundAt, problemsAt } = controlled();
  await roundAt(12);
  state.error = "full";
  expect([await roundAt(24), await roundAt(24.02), await roundAt(24.04)]).toEqual([
    "open save",
    "open save",
    "",
  ]);
  expect(problemsAt(24)).toEqual(["failed default/db"]);
  expect(state.stored.data).toMatchObject([{ last: { id: "1" }, failure: { message: "full", count: 2 } }]);
  state.error = "";
  await roundAt(25);
  expect(problemsAt(25)).toEqual([]);
});

test("backups continue on schedule after a backup or a failure with a clock that was ahead", async () => {
  for (const error of ["", "full"]) {
    const { state, roundAt } = controlled();
    await roundAt(12);
    state.error = error;
    await roundAt(yearHours);
    state.error = "";
    expect([await roundAt(13), await roundAt(14), await roundAt(24)]).toEqual([
      "open save expire",
      "",
      "open save expire",
    ]);
  }
});

test("a backup with a future time is overdue, for readers and in the stored deadline", async () => {
  const { state, roundAt, problemsAt } = controlled();
  await roundAt(yearHours);
  expect(problemsAt(12)).toEqual(["overdue default/db"]);
  state.error = "full";
  await roundAt(12);
  await roundAt(13);
  expect(state.stored.data).toMatchObject([{ overdueAtMs: 18 * hourMs }]);
});

test("only an acceptance of this lineage causes a retry, and only one", async () => {
  const { state, roundAt } = controlled();
  state.error = "refused";
  state.keys = [acceptKey(db, "old")];
  expect(await roundAt(12)).toBe("create save");
  state.keys.push(acceptKey(db, "new"));
  expect([await roundAt(12), await roundAt(12)]).toEqual(["create force", ""]);
});

test("retention waits for a restore without a problem, and runs in the first round after it", async () => {
  const { state, roundAt, problemsAt } = controlled();
  state.isRestoring = true;
  expect([await roundAt(12), await roundAt(13), problemsAt(13)]).toEqual([
    "create save expire",
    "expire",
    [],
  ]);
  state.isRestoring = false;
  expect([await roundAt(14), await roundAt(15)]).toEqual(["expire", ""]);
});

test("a check precedes retention, follows a failure too, and has a repaired backup made again", async () => {
  const found = { atMs: 12 * hourMs, damage: "a pack is missing", damagedBackups: ["1"], isRepaired: true };
  const results = [found, { atMs: 13 * hourMs }, { atMs: 24 * hourMs }];
  const { state, roundAt } = controlled("db", results);
  expect([await roundAt(12), await roundAt(12.01)]).toEqual(["create save check expire", ""]);
  expect([await roundAt(13), await roundAt(14)]).toEqual(["open save check expire", ""]);
  state.error = "the index is damaged";
  expect(await roundAt(24)).toBe("open save check");
  expect(state.stored.waiting).toBeUndefined();
});

test("a last backup that no longer exists is replaced at once, or no longer shown", async () => {
  const { state, roundAt } = controlled();
  await roundAt(12);
  state.isRemoved = true;
  expect(await roundAt(13)).toEndWith("save expire");
  state.error = "full";
  await roundAt(14);
  expect(state.stored.data.map(({ last }) => last)).toEqual([undefined]);
});

test("changed data is a problem until an acceptance, which causes a backup at once", async () => {
  const { state, roundAt, problemsAt } = controlled();
  state.isChanged = true;
  await roundAt(12);
  expect([await roundAt(13), problemsAt(13)]).toEqual(["", ["changed default/db"]]);
  state.keys = [acceptKey(db, "new")];
  expect([await roundAt(14), problemsAt(14)]).toEqual(["open force expire", []]);
});

test("a request during a round gets a new version", async () => {
  const client = new MusterClient(node.socketPath);
  const store = { ...self, name: "requests" };
  await requestBackup(client, store, "run:a");
  const [{ version = 0 } = {}] = await readRequests(client, store);
  await requestBackup(client, store, "run:a");
  expect(await client.stores.remove(store, "run:a", { ifVersion: version }).catch(String)).toBeString();
  expect(await client.stores.get(store, "run:a")).toBeDefined();
});

test("the abandonments of data include the single time that an old store has", async () => {
  const client = new MusterClient(node.socketPath);
  const store = { ...self, name: "abandonments" };
  const data = { namespace: "default", name: "absent" };
  await client.stores.put(store, "lost:new:default.absent", "5");
  await client.stores.put(store, "losses:new:default.absent", "7,9");
  const context = { client, self: store, signal: new AbortController().signal };
  expect(await abandonmentsOf(context, data, "new")).toEqual([5, 7, 9]);
});

test("the acceptance of a restore names the restored identities", async () => {
  const client = new MusterClient(node.socketPath);
  const store = { ...self, name: "acceptances" };
  await client.stores.put(store, lineageKey, "new");
  for (const [identities, restored] of [
    [{ data: "a1" }, ["a1"]],
    [{}, []],
    [undefined, undefined],
  ] as const) {
    await acceptData(client, store, db, identities);
    const found = (await readRequests(client, store)).find(({ key }) => key === acceptKey(db, "new"));
    expect(found?.restored).toEqual(restored);
  }
});

test("a deployment that does not respond keeps its status, and a deleted one only its last backup", async () => {
  const { state, roundAt } = controlled();
  await roundAt(12);
  state.listed = views.map((view) => ({ ...view, freshness: { ...view.freshness, source: "charter" } }));
  await roundAt(13);
  expect(state.stored.data).toHaveLength(1);
  state.listed = [];
  await roundAt(14);
  expect(state.stored).toMatchObject({ data: [], former: [{ of: db }] });
  state.isRemoved = true;
  await roundAt(15);
  expect(state.stored.former).toEqual([]);
});

test("an identity is a fork once two live volumes have it, unlike a shared volume in two backups", () => {
  const entryOf = (name: string, identities: Record<string, string>, sharedVolumes: string[] = []) => ({
    of: { ...db, name },
    replicas: [0],
    sharedVolumes,
    overdueAtMs: 0,
    last: { id: "1", atMs: 0, bytes: 1, identities },
  });
  const entries = [
    entryOf("db", { data: "a", dumps: "b", dropped: "c" }, ["dumps"]),
    entryOf("queue", { data: "a", dumps: "b" }, ["dumps"]),
    entryOf("split", { wal: "c" }, ["wal"]),
  ];
  expect(usageOf(entries, views).forks).toEqual(["a"]);
  expect(usageOf([], views, ["a"]).forks).toEqual(["a"]);
});

test.each([
  ["an import without a run", true, undefined, "s3:own", true],
  ["an import whose run starts", true, "starting", "s3:own", true],
  ["an import whose command was killed", true, "completed", "s3:own", false],
  ["an import from another repository", true, "running", "s3:other", false],
  ["a run whose node has not listed its import", false, "running", "s3:own", true],
  ["no import", false, undefined, "s3:own", false],
])("%s is judged as a download or not", async (_case, hasImport, phase, repository, expected) => {
  const client = new MusterClient(node.socketPath);
  // A clone downloads in the namespace of its target.
  const namespace = hasImport ? "staging" : "default";
  const operations = hasImport ? [{ kind: "import", stage: "importing", id: "1", namespace }] : [];
  spyOn(client.snapshots, "list").mockResolvedValue({ operations } as never);
  const view = views.find(({ name }) => name === "db");
  const container = {
    ...(view && mainContainer(view.spec.template)),
    mounts: [snapshotMount("1", "/data", false)],
  };
  const template = singleContainer({ ...container, image: "restic", env: { RESTIC_REPOSITORY: repository } });
  const run = { ...view, spec: { ...view?.spec, template }, replicas: [{ ...view?.replicas[0], phase }] };
  spyOn(client, "deployments").mockImplementation(
    async (one) => (phase && one === namespace ? [run] : []) as never,
  );
  expect(await isDownloading(client, "default", "s3:own")).toBe(expected);
});

test("local snapshots report changed data until it is accepted or restored, and wait for a restore", async () => {
  let taken: SnapshotView[] = [];
  let operations: SnapshotOperation[] = [];
  const local = localDestination(
    {
      take: () => Promise.reject(new Error("unused")),
      list: async () => taken,
      remove: async ({ id }) => void (taken = taken.filter((one) => one.id !== id)),
      overview: async () => ({ snapshots: taken, operations, unreachable: [] }),
    },
    { keep: 1 },
  );
  let changed: DataBackupStatus["changed"];
  const backUp = async (atMs: number, data: string, isAccepted = false) => {
    const names = { id: String(atMs), name: String(atMs), node: "n1", nodeName: "n1" };
    const snapshot = { ...names, of: db, atMs, volumes: ["data"], identities: { data }, bytes: 1 };
    taken.push(snapshot);
    const saved = await local.save({ of: db, sharedVolumes: [], changed }, snapshot, isAccepted);
    ({ changed } = saved);
    await local.expire([{ ...saved, of: db }], usage);
    return `${changed?.since ?? "confirmed"}: ${taken.map(({ id }) => id).join(" ")}`;
  };
  expect([await backUp(1, "a"), await backUp(2, "b"), await backUp(3, "b"), await backUp(4, "a")]).toEqual([
    "confirmed: 1",
    "1: 1 2",
    "1: 1 3",
    "confirmed: 3 4",
  ]);
  expect(await backUp(5, "b", true)).toBe("confirmed: 4 5");
  operations = [{ kind: "restore", stage: "copying" } as never];
  expect(await backUp(6, "b").catch((error: unknown) => error)).toBeInstanceOf(RestoreInProgress);
  expect(taken).toHaveLength(3);
});

test("a local snapshot that is in use does not keep the other old snapshots", async () => {
  let taken = [1, 2, 3, 4].map((atMs): SnapshotView => {
    const names = { id: String(atMs), name: String(atMs), node: "n1", nodeName: "n1" };
    return { ...names, of: db, atMs, volumes: ["data"], identities: { data: "a" }, bytes: 1 };
  });
  const local = localDestination(
    {
      take: () => Promise.reject(new Error("unused")),
      list: async () => taken,
      async remove({ id }) {
        if (id === "3") throw new ProblemError({ code: "conflict", message: "a job reads the snapshot" });
        taken = taken.filter((one) => one.id !== id);
      },
      overview: async () => ({ snapshots: taken, operations: [], unreachable: [] }),
    },
    { keep: 1 },
  );
  const removal = local.expire([{ id: "4", of: db, atMs: 4, bytes: 1 }], usage);
  expect(await removal.catch((error: unknown) => error)).toBeInstanceOf(RestoreInProgress);
  expect(taken.map(({ id }) => id)).toEqual(["3", "4"]);
});

async function saveDb(destination: Destination) {
  const data = { of: db, sharedVolumes: [] };
  return destination.save(data, await destination.take(data, { isAlone: true }), false);
}

test("local retention spares a user's snapshot with a name like the add-on's", async () => {
  const program = userAt(node, programCaller({ deployment: "default/backup", replica: 0, api: "fleet" }));
  const local = localDestination(ownSnapshots(program.client, self, 5_000, new AbortController().signal), {
    keep: 1,
  });
  await node.muster("volume snapshot db --name backup-1");
  await saveDb(local);
  const saved = await saveDb(local);
  await local.expire([{ ...saved, of: db }], usage);
  expect((await program.client.snapshots.list({})).snapshots.map(({ name }) => name)).toEqual([
    "backup-1",
    saved.id,
  ]);
  await program.close();
});

test("local retention keeps the last snapshots, whatever their dates", async () => {
  const program = userAt(node, programCaller({ deployment: "default/dated", replica: 0, api: "fleet" }));
  const snapshots = ownSnapshots(
    program.client,
    { ...self, name: "dated" },
    5_000,
    new AbortController().signal,
  );
  const local = localDestination(snapshots, { keep: 2 });
  const names: string[] = [];
  try {
    for (const day of ["2031-01-01", "2030-01-02", "1970-01-01", "2030-01-04"]) {
      setSystemTime(new Date(day));
      const saved = await saveDb(local);
      await local.expire([{ ...saved, of: db }], usage);
      names.push(saved.id);
      const kept = (await snapshots.list("backup")).map(({ name }) => name);
      expect(kept.toSorted()).toEqual(names.slice(-2).toSorted());
    }
  } finally {
    setSystemTime();
    await program.close();
  }
  expect(names[0]).toBe("backup-20310101-000000.000");
});

test("an editor restores the add-on's snapshot, but cannot remove or consume it", async () => {
  const program = userAt(node, programCaller({ deployment: "default/guarded", replica: 0, api: "fleet" }));
  const editor = userAt(node, { name: "ann", role: "editor" });
  const { signal } = new AbortController();
  const snapshots = ownSnapshots(program.client, { ...self, name: "guarded" }, 5_000, signal);
  const local = localDestination(snapshots, { keep: 1 });
  const snapshot = await snapshots.take(db, "backup");
  expect((await editor.muster(`volume rm db@${snapshot.name}`)).errors).toContain(
    "only an operator can remove",
  );
  const consuming = editor.client.snapshots.restore({
    snapshot: snapshotKeyOf(snapshot),
    into: db,
    replace: true,
    consume: true,
  });
  expect(await consuming.catch(String)).toContain("only an operator can remove");
  expect(await editor.muster(`volume restore db@${snapshot.name}`)).toMatchObject({ code: 0 });
  expect(await local.inventory()).toMatchObject([{ id: snapshot.name }]);
  expect(await node.muster(`volume rm db@${snapshot.name}`)).toMatchObject({ code: 0 });
  expect(await local.inventory()).toEqual([]);
  await Promise.all([program.close(), editor.close()]);
});

test("an editor cannot list, start or restore backups", async () => {
  const editor = userAt(node, { name: "ann", role: "editor" });
  for (const words of [
    "ls --backups",
    "backup",
    "restore db --backup latest",
    "restore --all --backup latest",
  ])
    expect((await editor.muster(`volume ${words}`)).errors).toContain("only an operator can");
  await editor.close();
});

test("a viewer reads the status, but no other or secret value", async () => {
  const { stores } = new MusterClient(node.socketPath);
  const viewer = userAt(node, { name: "ann", role: "viewer", namespaces: ["default"] });
  const read = (key: string, store = self) =>
    viewer.client.stores.get(store, key).catch((error: unknown) => error);
  const forbidden = { problem: { code: "forbidden" } };
  await stores.put(self, backupStatusKey, "{}");
  expect(await read(backupStatusKey)).toMatchObject({ secret: false });
  expect(await read("other")).toMatchObject(forbidden);
  expect(await read(backupStatusKey, { ...self, namespace: "shop" })).toMatchObject(forbidden);
  await stores.put(self, backupStatusKey, "{}", { secret: true });
  expect(await read(backupStatusKey)).toMatchObject(forbidden);
  await viewer.close();
});

test("the backup of a shared volume does not vouch for another deployment's own volumes", async () => {
  const present = { of: db, sharedVolumes: ["dumps"], lineage: "new", node: "n9" };
  const times = { atMs: 1, order: 1, abandonments: [] };
  const backup = { ...present, ...times, id: "", bytes: 1, volumes: [], addOn: "backup", isComplete: true };
  const earlier = [
    { ...backup, of: { ...db, name: "web" } },
    { ...backup, lineage: "old", node: "n1" },
  ];
  expect(await discontinuityOf(present, earlier, async () => [])).toContain("another installation");
});

test("the add-on remembers abandoned data after the event has left the history", async () => {
  const client = new MusterClient(node.socketPath);
  const context = { client, self, signal: new AbortController().signal };
  const events = spyOn(client, "events");
  // The second event is from a clock that is behind.
  for (const atMs of [7, 3]) {
    events.mockReturnValueOnce([{ reason: "data-abandoned", atMs }] as never);
    expect(await abandonmentsOf(context, db, "new")).toContain(atMs);
  }
  expect(await abandonmentsOf(context, db, "new")).toEqual([7, 3]);
  expect(await abandonmentsOf(context, db, "other")).toEqual([]);
});

test("two add-ons with the same schedule both get a snapshot", async () => {
  const { take } = ownSnapshots(new MusterClient(node.socketPath), self, 5_000, new AbortController().signal);
  const taken = await Promise.all([take(db, "backup"), take(db, "upload")]);
  expect(taken).toMatchObject([{ of: db }, { of: db }]);
});

test.each([
  ["cpu", "on"],
  ["space", "prefer"],
])("with a %s warning on the controller's node, restic is placed with `%s`", async (kind, field) => {
  const client = new MusterClient(node.socketPath);
  const nodes = (await client.nodes()).map((one) => ({ ...one, warnings: [{ kind }] }));
  spyOn(client, "nodes").mockResolvedValue(nodes);
  const declare = spyOn(client, "declare").mockRejectedValue(new Error("not started"));
  const options = { signal: new AbortController().signal, runs: new OwnRuns(self, "first") };
  await withRepository(client, { self, values: {}, files: [] }, options, async () => {}).catch(String);
  expect(declare.mock.calls[0]?.[0].place).toEqual({ [field]: [`node=${nodes[0]?.id}`], tolerate: [] });
});
