import { expect, test } from "bun:test";
import { expiredBackups, type Policy, type Retained, type Usage } from "./retention.ts";

const dayMs = 86_400_000;

/**
 * Plays one round for each entry, and returns the remaining backups as `NAME` and the round's number. A backup is
 * written `NAME:VOLUME=IDENTITY,...`. A `!` marks an empty volume, and a capital letter starts a shared one.
 */
function play(rounds: readonly string[], keep = 2, usage: Partial<Usage> = {}): string {
  let backups: readonly Retained[] = [];
  for (const [round, line] of rounds.entries()) {
    const added = line.split(" ").map((word, at) => backupOf(word, round, round * 10 + at));
    const isInUse: Usage["isInUse"] = ({ of }, volume) =>
      added.some((one) => one.of.name === of.name && one.volumes.includes(volume));
    const all = [...backups, ...added];
    const options = { policy: { keep }, usage: { isInUse, forks: [], ...usage }, nowMs: 0 };
    const expired = expiredBackups(all, (one) => added.includes(one), options);
    backups = all.filter((one) => !expired.includes(one));
  }
  return backups.map(({ id }) => id).join(" ");
}

function backupOf(word: string, round: number, order: number): Retained {
  const [, name = "", list = "", node = "n1"] = /^(\w+):([^@]+)(?:@(\w+))?$/.exec(word) ?? [];
  const parts = list.split(",").map((part) => {
    const [volume = "", identity] = part.replace("!", "").split("=");
    return { volume, identity, isEmpty: part.endsWith("!") };
  });
  const known = parts.flatMap(({ identity, ...rest }) => (identity ? { identity, ...rest } : []));
  return {
    id: `${name}${round}`,
    of: { namespace: "shop", name },
    atMs: order,
    order,
    node,
    bytes: parts.every(({ isEmpty }) => isEmpty) ? 8_192 : 100_000,
    volumes: parts.map(({ volume }) => volume),
    sharedVolumes: parts.flatMap(({ volume }) => (/^[A-Z]/.test(volume) ? volume : [])),
    identities: Object.fromEntries(known.map(({ volume, identity }) => [volume, identity])),
    emptyVolumes: known.flatMap(({ volume, isEmpty }) => (isEmpty ? volume : [])),
  };
}

const times = (count: number, line: string): string[] => Array.from({ length: count }, () => line);
const thrice = (...lines: string[]): string[] => lines.flatMap((line) => times(3, line));

test.each([
  ["unchanged data", thrice("db:v=a"), "db1 db2"],
  ["a recreated volume", thrice("db:v=a", "db:v=b"), "db1 db2 db4 db5"],
  ["a recreated volume and a restore", thrice("db:v=a", "db:v=b", "db:v=a"), "db4 db5 db7 db8"],
  ["a dropped mount", thrice("db:v=a,w=b", "db:v=a"), "db1 db2 db4 db5"],
  ["a mount that returns", thrice("db:v=a,w=b", "db:v=a", "db:v=a,w=b"), "db7 db8"],
  ["a deleted deployment", thrice("db:v=a", "web:v=b"), "db1 db2 web4 web5"],
  ["a renamed volume", [...thrice("db:v=a"), "pg:w=a"], "db2 pg3"],
  ["a converted volume", thrice("data:V=a", "db:v=a"), "db4 db5"],
  ["a backup that is split", thrice("db:v=a,w=b", "db:v=a files:W=b"), "db4 files4 db5 files5"],
  ["a shared volume in two backups", thrice("a:V=x,W=y b:W=y"), "a1 b1 a2 b2"],
  ["two live volumes with one identity", thrice("db:v=a pg:v=a"), "db1 pg1 db2 pg2"],
  ["an emptied volume", thrice("db:v=a,w=b", "db:v=a!,w=b"), "db2 db4 db5"],
  ["an emptied volume that fills again", thrice("db:v=a", "db:v=a!", "db:v=a"), "db7 db8"],
  ["a volume that was always empty", thrice("db:v=a!"), "db1 db2"],
  ["data that stays on 0.4.0", thrice("db:v"), "db1 db2"],
  ["an emptied volume on 0.4.0", thrice("db:v", "db:v!"), "db2 db4 db5"],
  ["data on two machines of 0.4.0", thrice("db:v", "db:v@n2"), "db1 db2 db4 db5"],
  ["a move to 0.4.0", thrice("db:v=adopted-a", "db:v"), "db1 db2 db4 db5"],
  ["the upgrade", [...thrice("db:v"), "db:v=adopted-a"], "db2 db3"],
  [
    "the upgrade and a new name",
    [...thrice("db:v"), "db:v=adopted-a", ...thrice("pg:v=adopted-a")],
    "pg5 pg6",
  ],
  ["a new name at the upgrade", thrice("db:V", "pg:V=adopted-a"), "db1 db2 pg4 pg5"],
  ["a volume that was missing at the upgrade", thrice("db:v", "db:v=a"), "db1 db2 db4 db5"],
  ["new data that later is on 0.4.0", thrice("db:v", "db:v=a", "db:v"), "db1 db2 db4 db5 db7 db8"],
])("with keep=2, retention after %s leaves the right backups", (_case, rounds, kept) => {
  expect(play(rounds)).toBe(kept);
});

test("a volume whose backups fail keeps them, although another volume has its identity", () => {
  expect(play(thrice("db:v=a pg:v=a", "pg:v=a"), 1, { isInUse: () => true })).toBe("db2 pg5");
});

test("a deleted volume keeps its backups if another volume has had its identity at the same time", () => {
  expect(play(thrice("db:v=a pg:v=a", "pg:v=a"), 1, { forks: ["a"] })).toBe("db2 pg5");
});

const usage = { isInUse: () => true, forks: [] };

test("a lower count applies only to data with a new backup, which stays even with the lowest order", () => {
  const backups = ["db", "web"].flatMap((name) =>
    [1, 2, 3].map((at) => backupOf(`${name}:v=${name}`, at, at)),
  );
  const expired = expiredBackups(backups, ({ id }) => id === "db1", { policy: { keep: 2 }, usage, nowMs: 0 });
  expect(expired.map(({ id }) => id)).toEqual(["db2"]);
});

test("uploads without a snapshot do not displace the last backup from a snapshot", () => {
  const backups = [1, 2, 3, 4].map((at) => ({
    ...backupOf("db:v=a", at, at),
    ...(at > 2 && { isLive: true as const }),
  }));
  const expired = expiredBackups(backups, ({ id }) => id === "db4", { policy: { keep: 1 }, usage, nowMs: 0 });
  expect(expired.map(({ id }) => id)).toEqual(["db1", "db3"]);
});

/** Makes a backup at each time, by a clock that shows that time. Returns the times of the remaining backups. */
function playTimes(policy: Policy, list: readonly string[]): string[] {
  let backups: readonly Retained[] = [];
  for (const [order, id] of list.entries()) {
    const added = { ...backupOf("db:v=a", order, order), id, atMs: Date.parse(id) };
    const all = [...backups, added];
    const expired = expiredBackups(all, (one) => one === added, { policy, usage, nowMs: added.atMs });
    backups = all.filter((one) => !expired.includes(one));
  }
  return backups.map(({ id }) => id);
}

const nights = (from: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) =>
    new Date(Date.parse(from) + at * dayMs).toISOString().slice(0, 10),
  );

test("the daily, weekly and monthly rules keep the last backup of each period", () => {
  // 2030-03-10 and 2030-03-17 are Sundays.
  expect(playTimes({ keep: 1, daily: 2, weekly: 3, monthly: 3 }, nights("2029-12-01", 111))).toEqual([
    "2030-01-31",
    "2030-02-28",
    "2030-03-10",
    "2030-03-17",
    "2030-03-20",
    "2030-03-21",
  ]);
});

test("many backups in one day displace no daily backup", () => {
  const manual = ["10", "11", "12", "13"].map((hour) => `2030-01-03T${hour}:00Z`);
  const kept = playTimes({ keep: 2, daily: 3 }, [...nights("2030-01-01", 3), ...manual]);
  expect(kept).toEqual(["2030-01-01", "2030-01-02", ...manual.slice(2)]);
});

test("a day ends at midnight in the add-on's time zone", () => {
  const list = ["2030-07-01T21:30Z", "2030-07-01T22:30Z", "2030-07-02T10:00Z"];
  const keptIn = (timeZone: string) =>
    list.map((one) => playTimes({ keep: 1, daily: 2, timeZone }, list).includes(one));
  expect([keptIn("Europe/Berlin"), keptIn("UTC")]).toEqual([
    [true, false, true],
    [false, true, true],
  ]);
});

test.each([
  [["1970-01-01"]],
  [["2031-03-01"]],
  [["2031-03-01", "2031-03-02", "2032-06-01", "2032-06-02", "2035-01-01", "2035-01-02"]],
  [["2031-03-01", "1970-01-01", "2032-06-01", "2035-01-01", "1970-03-01"]],
])("backups by a clock that shows %j displace no period", (wrong) => {
  const policy = { keep: 1, daily: 3, weekly: 2, monthly: 3 };
  const right = nights("2029-12-01", 100);
  const kept = playTimes(policy, [...right.slice(0, -1), ...wrong, ...right.slice(-1)]);
  expect(kept).toEqual(expect.arrayContaining(playTimes(policy, right)));
});

test("the backups from before a long pause expire once the later ones fill the rule", () => {
  const list = [...nights("2030-01-01", 3), ...nights("2030-06-01", 3)];
  expect(playTimes({ keep: 1, daily: 3 }, list.slice(0, -1))).toEqual(list.slice(0, -1));
  expect(playTimes({ keep: 1, daily: 3 }, list)).toEqual(list.slice(3));
});
