import { expect, test } from "bun:test";
import type { BackupStatus } from "../../client/queries/backup-status.ts";
import { errorMessage } from "../../model/error-message.ts";
import { Checks, dailyBytesOf, expiredDespiteDamage, isCheckDue, isRedoDue, nextPart } from "./checks.ts";
import { reportOf } from "./report.ts";
import type { ResticResult } from "./restic/process.ts";
import { Repository } from "./restic/repository.ts";

const self = { namespace: "shop", name: "backup" };
const [hourMs, gib] = [3_600_000, 2 ** 30];
const pack = "ab".repeat(32);
const corruptPack = `pack ${pack} contains 1 errors: [blob 1: ciphertext verification failed]`;
const last = { id: "22222222", atMs: 0, bytes: 1 };
const entry = {
  of: { namespace: "shop", name: "db" },
  replicas: [0],
  sharedVolumes: [],
  overdueAtMs: 1e15,
  last,
};

function subsetsOf(bytes: number, everyHours: number, rounds: number): readonly (string | undefined)[] {
  let reading: BackupStatus["reading"];
  return Array.from({ length: rounds }, (_, round) => {
    const part = nextPart(reading, { bytes, dailyBytes: gib, nowMs: round * everyHours * hourMs });
    ({ reading } = part);
    return part.subset;
  });
}

test.each([
  ["a small repository is read whole after each round", gib / 100, 0, ["1/1", "1/1", "1/1"]],
  ["nightly rounds read each part in turn", 3 * gib, 24, ["1/4", "2/4", "3/4", "4/4", "1/4"]],
  ["more rounds read no more in a day", 3 * gib, 8, ["1/4", undefined, undefined, "2/4"]],
  ["a huge repository is sampled", 300 * gib, 24, ["1048576K", "1048576K"]],
  ["a clock that goes back stops no read", 3 * gib, -24, ["1/4", "2/4"]],
])("%s", (_name, bytes, everyHours, subsets) => {
  expect(subsetsOf(bytes, everyHours, subsets.length)).toEqual(subsets);
});

test("the parameter check is a size with a binary unit", () => {
  expect(["512Mi", "2Gi", "1Ti", "off"].map(dailyBytesOf)).toEqual([gib / 2, 2 * gib, 1024 * gib, undefined]);
});

test("without backups, a check is due after 25 hours or after a date in the future", () => {
  const status = { hasRepository: true, data: [], check: { atMs: hourMs } };
  expect([0, 25, 26].map((hours) => isCheckDue(status, hours * hourMs))).toEqual([true, false, true]);
  expect(isCheckDue({ hasRepository: true, data: [] }, 0)).toBe(false);
});

test.each([
  [["new"], ["damaged 1", "old"], ["damaged 1", "old"]],
  [["new", "damaged 1"], ["good", "old"], ["old"]],
  [["damaged 2", "damaged 1"], ["damaged 0", "good", "old"], ["damaged 0"]],
])("a damaged backup displaces no intact one: %j, %j", (kept, beyond, expired) => {
  const backups = [...kept, ...beyond].map((id) => ({ id }));
  const damaged = new Set(backups.flatMap(({ id }) => (id.startsWith("damaged") ? id : [])));
  const found = expiredDespiteDamage(backups, damaged, (all) => all.slice(kept.length));
  expect(found.map(({ id }) => id)).toEqual(expired);
});

/** Checks a repository with two backups, whose restic fails as `errors` says for the start of a command. */
function scripted(errors: Record<string, string>, { minor = 18, mayRepair = true } = {}) {
  const commands: string[] = [];
  const ids = ["1", "2"].map((digit) => digit.repeat(64));
  const snapshots = ids.map((id, at) => {
    return {
      id,
      time: "",
      hostname: "shop/db",
      paths: [],
      tags: ["add-on=backup", "complete", `order=${at + 1}`],
    };
  });
  const outputs: Record<string, string> = {
    version: `restic 0.${minor}.0`,
    snapshots: JSON.stringify(snapshots),
    stats: `{"total_size":${2 * gib}}`,
    list: pack,
    find: JSON.stringify([{ object_type: "blob", path: "/data/files/photo", snapshot: ids[1] }]),
  };
  const restic = async (args: readonly string[], idleMs: number): Promise<ResticResult> => {
    const command = args.join(" ");
    commands.push(command);
    const stderr = Object.entries(errors).find(([start]) => command.startsWith(start))?.[1];
    if (stderr === undefined && command.startsWith("repair packs")) outputs["list"] = "";
    return {
      exitCode: stderr === undefined ? 0 : 1,
      stdout: outputs[args[0] ?? ""] ?? "",
      stderr: stderr ?? "",
      idleMs,
    };
  };
  const { signal } = new AbortController();
  let status: BackupStatus = { hasRepository: true, data: [entry] };
  let nowMs = 0;
  const checks = new Checks({
    self,
    signal,
    dailyBytes: gib,
    mayRepair,
    now: () => nowMs,
    log: () => {},
    describe: errorMessage,
    withRepository: (work) => work(new Repository(restic, "/data", { signal })),
  });
  const night = async (hours = 24): Promise<BackupStatus> => {
    nowMs += hours * hourMs;
    return (status = { ...status, ...(await checks.run(status)) });
  };
  const started = (start: string) => commands.filter((command) => command.startsWith(start));
  return { checks, night, started };
}

const firstPart = "check --no-lock --read-data-subset=1/2";

test.each([
  "Fatal: unable to open repository: dial tcp: connection refused",
  `pack ${pack} contains 1 errors: [partial download error: readFull: unexpected EOF]`,
  `check successful on second attempt, original error ${corruptPack}`,
])("a read that fails is no damage, and is a problem the second time: %s", async (error) => {
  const { night, started } = scripted({ [firstPart]: error });
  const problems = async () => reportOf(self, await night(), undefined, 0).problems.map(({ id }) => id);
  expect([await problems(), await problems(), await problems()]).toEqual([[], ["check"], []]);
  expect(started("check").map((command) => command.slice(-3))).toEqual(["1/2", "1/2", "2/2"]);
  expect(started("repair")).toEqual([]);
});

test("a check that reads no data leaves the time of the last check, also after a failed read", async () => {
  const { night } = scripted({ "check --no-lock --read-data-subset=2/2": "dial tcp: connection refused" });
  for (const hours of [24, 1, 23, 1]) expect((await night(hours)).check).toEqual({ atMs: 24 * hourMs });
});

test("a pack that is missing only during another namespace's prune is no damage", async () => {
  const { night, started } = scripted({ "check --no-lock": `pack ${pack}: does not exist` });
  expect((await night()).check?.damage).toBeUndefined();
  expect(started("repair")).toEqual([]);
});

test.each([
  [{ minor: 16 }, {}, "before 0.17"],
  [{ mayRepair: false }, {}, "keep=all"],
  [{}, { "repair packs": "Remove(<index/1>) failed: 403 Forbidden" }, "403"],
])(
  "damage without a repair stays reported while other parts are read (%j)",
  async (options, errors, reason) => {
    const { checks, night } = scripted({ [firstPart]: corruptPack, ...errors }, options);
    for (const status of [await night(), await night()]) {
      expect(status.check).toMatchObject({
        damage: expect.stringContaining(reason),
        damagedBackups: [last.id],
      });
      expect(isRedoDue(status, entry, 99 * hourMs)).toBe(false);
    }
    expect([...checks.damagedIds()]).toEqual(["2".repeat(64)]);
  },
);

test("no index is rebuilt while a truncated pack has unsaved content", async () => {
  const { night, started } = scripted({ check: `pack ${pack}: unexpected file size` }, { minor: 14 });
  expect((await night()).check?.damage).toContain("before 0.17");
  expect(started("rebuild-index")).toEqual([]);
});

test("retention waits while a failed check hides which backups are intact", async () => {
  const errors: Record<string, string> = { [firstPart]: corruptPack, "repair packs": "Fatal: refused" };
  const { checks, night } = scripted(errors);
  await night();
  errors["cat config"] = "dial tcp: connection refused";
  expect((await night()).check?.damage).toBeDefined();
  expect(() => checks.damagedIds()).toThrow("which backups are intact");
});
