/** Tests of the order, the continuity and the removal of backups in a repository, with a fake restic. */
import { afterEach, expect, setSystemTime, test } from "bun:test";
import type { SnapshotView } from "../../model/storage/snapshot.ts";
import type { Acceptance } from "./continuity.ts";
import { RestoreInProgress } from "./downloads.ts";
import { repositoryDestination, type OwnSnapshots } from "./destinations.ts";
import type { Restic } from "./restic/process.ts";
import { Repository } from "./restic/repository.ts";
import { newestFirst } from "./restore-plan.ts";

const db = { of: { namespace: "shop", name: "db" }, sharedVolumes: [] };
const dayMs = 86_400_000;
const [today, nextYear, in1970] = [20_000, 20_365, 1];

interface Stored {
  readonly id: string;
  readonly time: string;
  readonly hostname: string;
  readonly paths: readonly string[];
  tags: readonly string[];
}

afterEach(() => setSystemTime());

function setUp(keep = 3) {
  const state = {
    stored: new Array<Stored>(),
    abandonments: new Array<number>(),
    identity: "a",
    commands: new Array<string | undefined>(),
    downloadsAfter: "",
    intactDays: Infinity,
  };
  const restic: Restic = async ([command, ...args], idleMs) => {
    const flag = (name: string): string =>
      args.find((one) => one.startsWith(`--${name}=`))?.slice(name.length + 3) ?? "";
    state.commands.push(command);
    const id = crypto.randomUUID().slice(0, 8);
    const time = `${flag("time")}Z`;
    if (command === "backup")
      state.stored.push({
        id,
        time,
        hostname: flag("host"),
        paths: args.slice(-1),
        tags: flag("tag").split(","),
      });
    if (command === "tag") for (const one of state.stored.slice(-1)) one.tags = [...one.tags, "complete"];
    if (command === "forget") state.stored = state.stored.filter((one) => !args.includes(one.id));
    const stdout = JSON.stringify(command === "snapshots" ? state.stored : { snapshot_id: id });
    return { exitCode: 0, stdout, stderr: "", idleMs };
  };
  const repository = new Repository(restic, "/data", { signal: new AbortController().signal });
  function destinationOf(snapshot: Omit<SnapshotView, "of">, lineage = "first") {
    const snapshots: OwnSnapshots = {
      take: async (of) => ({ ...snapshot, of }),
      list: async () => [],
      remove: async () => {},
    };
    return repositoryDestination(
      {
        self: { namespace: "shop", name: "backup" },
        lineage,
        snapshots,
        abandonments: async () => state.abandonments,
        isDownloading: async () => state.commands.includes(state.downloadsAfter),
        checks: {
          damagedIds: () =>
            new Set(
              state.stored.flatMap(({ id, time }) => (Date.parse(time) > state.intactDays * dayMs ? id : [])),
            ),
        },
        withRepository: (_options, work) => work(repository),
      },
      { keep },
    );
  }
  const snapshotOf = (day: number, node: string) => ({
    id: "",
    name: "",
    atMs: day * dayMs,
    volumes: ["data"],
    identities: { data: state.identity },
    bytes: 1,
    node,
    nodeName: node,
  });
  async function backUp(day: number, node = "n1", acceptance: Acceptance = false, lineage = "first") {
    const destination = destinationOf(snapshotOf(day, node), lineage);
    await destination.open({ mayCreate: false });
    const saved = await destination.save(db, await destination.take(db, { isAlone: true }), acceptance);
    state.commands = [];
    await destination.expire([{ ...saved, ...db }], { isInUse: () => true, forks: [] });
    return saved;
  }
  const removeOrderTags = (): void => {
    for (const one of state.stored) one.tags = one.tags.filter((tag) => !tag.startsWith("order="));
  };
  return {
    state,
    backUp,
    idle: () => destinationOf(snapshotOf(0, "n1")),
    removeOrderTags,
    list: () => repository.list("shop"),
  };
}

const daysOf = (backups: readonly { readonly atMs: number }[]) => backups.map(({ atMs }) => atMs / dayMs);

test("a repository lists and keeps the last backups, whatever their dates", async () => {
  const { backUp, list } = setUp();
  const days: number[] = [];
  for (const day of [today, nextYear, today + 2, in1970, today + 4, today + 5, today + 6]) {
    await backUp(day);
    days.unshift(day);
    expect(daysOf(await list())).toEqual(days.slice(0, 3));
  }
});

test("damaged backups expire, and the last intact one stays", async () => {
  const { state, backUp, list } = setUp(1);
  state.intactDays = today;
  for (const day of [today, today + 1, today + 2]) await backUp(day);
  expect(daysOf(await list())).toEqual([today + 2, today]);
});

test("a new backup is newer than a backup of 0.4.0 with a future date", async () => {
  const { backUp, removeOrderTags, list } = setUp();
  await backUp(nextYear);
  removeOrderTags();
  await backUp(today);
  expect(daysOf(await list())).toEqual([today, nextYear]);
});

test("a wrong date in one repository does not hide the newer backups of another", async () => {
  const [weekly, daily] = [setUp(), setUp()];
  for (const day of [nextYear, today]) await weekly.backUp(day);
  await daily.backUp(today + 1);
  const lists = [await weekly.list(), await daily.list(), await daily.list()];
  expect(daysOf(newestFirst(lists))).toEqual([today + 1, today, nextYear]);
});

test.each([
  [nextYear, today],
  [today, in1970],
  [today, nextYear],
])("after a backup of day %d, an abandonment of day %d stops backups until accepted", async (last, lost) => {
  const { state, backUp } = setUp();
  await backUp(last);
  state.abandonments.push(lost * dayMs);
  expect(await backUp(today + 1, "n2").catch(String)).toContain("was abandoned after the last backup");
  await backUp(today + 1, "n2", true);
  await backUp(today + 2, "n3");
});

test("a backup of 0.4.0 vouches for the abandonments before its date", async () => {
  const { state, backUp, removeOrderTags } = setUp();
  await backUp(today);
  removeOrderTags();
  state.abandonments = [(today + 1) * dayMs];
  expect(await backUp(today + 2, "n2").catch(String)).toContain("was abandoned");
  state.abandonments = [(today - 1) * dayMs];
  await backUp(today + 2, "n2");
});

test("new data under an old name is backed up, but confirmed only by force, and the old backups stay", async () => {
  const { state, backUp, list } = setUp(1);
  const old = await backUp(today);
  state.identity = "b";
  for (const day of [today + 1, today + 2])
    expect(await backUp(day)).toMatchObject({
      identities: { data: "b" },
      changed: { volumes: ["data"], since: old.id },
    });
  expect(await list()).toMatchObject([{ isConfirmed: false }, { id: old.id, isConfirmed: true }]);
  await backUp(today + 3, "n1", true);
  expect((await backUp(today + 4)).changed).toBeUndefined();
  expect(await list()).toMatchObject([{ isConfirmed: true }, { id: old.id }]);
});

test("a restore confirms the restored data, but no data that is created after it", async () => {
  const { state, backUp } = setUp();
  await backUp(today);
  state.identity = "b";
  expect((await backUp(today + 1, "n1", ["a"])).changed).toBeDefined();
  expect((await backUp(today + 2, "n1", ["b"])).changed).toBeUndefined();
});

test("a reinstalled add-on reports changed data, and a second fleet's data changes nothing", async () => {
  const { state, backUp, list } = setUp(1);
  await backUp(today);
  state.identity = "b";
  for (const day of [today + 1, today + 2])
    expect((await backUp(day, "n1", false, "second")).changed).toBeDefined();
  await backUp(today + 3, "n1", true, "second");
  state.identity = "a";
  expect((await backUp(today + 4)).changed).toBeUndefined();
  // A fleet that was restored from the first has its identities.
  await backUp(today + 5, "n9", ["a"], "third");
  expect(daysOf(await list())).toEqual([today + 5, today + 4, today + 3]);
});

test.each([
  ["snapshots", "forget", 2],
  ["forget", "prune", 1],
])("a download that starts after `%s` prevents `%s`", async (after, prevented, count) => {
  const { state, backUp } = setUp(1);
  await backUp(today);
  state.downloadsAfter = after;
  expect(await backUp(today + 1).catch((error: unknown) => error)).toBeInstanceOf(RestoreInProgress);
  expect(state.commands).not.toContain(prevented);
  expect(state.stored).toHaveLength(count);
});

test("with keep=all, retention runs no restic command", async () => {
  const { state, backUp } = setUp(Infinity);
  for (const day of [today, today + 1]) await backUp(day);
  expect([state.commands, state.stored.length]).toEqual([[], 2]);
});

test("rounds without a backup list the repository once an hour", async () => {
  const { backUp, idle } = setUp();
  const { id } = await backUp(today);
  const destination = idle();
  expect(await destination.inventory()).toBeUndefined();
  setSystemTime(Date.now() + 3_600_000);
  expect(await destination.inventory()).toMatchObject([{ id }]);
  expect(await destination.inventory()).toBeUndefined();
});
