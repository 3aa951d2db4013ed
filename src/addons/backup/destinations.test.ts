/** Tests of the order of backups in a repository, with a fake restic and wrong clocks. */
import { expect, test } from "bun:test";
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

function setUp(keep = 3) {
  const state = { stored: new Array<Stored>(), abandonments: new Array<number>() };
  const restic: Restic = async ([command, ...args], idleMs) => {
    const flag = (name: string): string =>
      args.find((one) => one.startsWith(`--${name}=`))?.slice(name.length + 3) ?? "";
    const id = crypto.randomUUID().slice(0, 8);
    const time = `${flag("time")}Z`;
    if (command === "backup")
      state.stored.push({ id, time, hostname: flag("host"), paths: [], tags: flag("tag").split(",") });
    if (command === "tag") for (const one of state.stored.slice(-1)) one.tags = [...one.tags, "complete"];
    if (command === "forget") state.stored = state.stored.filter((one) => !args.includes(one.id));
    const stdout = JSON.stringify(command === "snapshots" ? state.stored : { snapshot_id: id });
    return { exitCode: 0, stdout, stderr: "", idleMs };
  };
  const repository = new Repository(restic, "/data", { signal: new AbortController().signal });
  async function backUp(day: number, node = "n1", isAccepted = false): Promise<void> {
    const snapshot = { id: "", name: "", atMs: day * dayMs, volumes: [], bytes: 1, node, nodeName: node };
    const snapshots: OwnSnapshots = {
      take: async (of) => ({ ...snapshot, of }),
      list: async () => [],
      remove: async () => {},
    };
    const destination = repositoryDestination(
      {
        self: { namespace: "shop", name: "backup" },
        lineage: "first",
        snapshots,
        abandonments: async () => state.abandonments,
        withRepository: (_options, work) => work(repository),
      },
      keep,
    );
    await destination.open({ mayCreate: false });
    const taken = await destination.take(db, { isAlone: true });
    await destination.expire([{ ...(await destination.save(db, taken, isAccepted)), ...db }]);
  }
  const removeOrderTags = (): void => {
    for (const one of state.stored) one.tags = one.tags.filter((tag) => !tag.startsWith("order="));
  };
  return { state, backUp, removeOrderTags, list: () => repository.list("shop") };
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
