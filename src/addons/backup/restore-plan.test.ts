import { expect, test } from "bun:test";
import type { DataRef } from "../../model/storage/snapshot.ts";
import type { Backup } from "./restic/repository.ts";
import { chooseLatest, earlierBackups, restoredIdentities, type Target } from "./restore-plan.ts";

const namespace = "shop";
const refOf = (name: string): DataRef =>
  name.startsWith("volume:") ? { namespace, volume: name.slice(7) } : { namespace, name, replica: 0 };

/** Parses `data=A,*uploads=U`. A star marks a shared volume, and a volume without `=` has no identity. */
function volumesOf(text: string) {
  const pairs = text.split(",").map((one) => one.replace("*", "").split("="));
  return {
    volumes: pairs.map(([volume = ""]) => volume),
    sharedVolumes: [...text.matchAll(/\*(\w+)/g)].map(([, volume = ""]) => volume),
    identities: Object.fromEntries(pairs.filter((pair) => pair.length === 2)),
  };
}

/** Parses `NAME VOLUMES [confirmed] [from=LINEAGE] [by=ADD-ON]; ...`, oldest first. The IDs count from 1. */
function backupsOf(history: string): readonly Backup[] {
  const backups = history.split("; ").map((text, index): Backup => {
    const [name = "", volumes = ""] = text.split(" ");
    return {
      ...volumesOf(volumes),
      id: String(index + 1),
      of: refOf(name),
      atMs: 0,
      order: index,
      abandonments: [],
      bytes: 1,
      isConfirmed: text.includes("confirmed"),
      addOn: /by=(\w+)/.exec(text)?.[1] ?? "backup",
      lineage: /from=(\w+)/.exec(text)?.[1] ?? "own",
      node: "n1",
      isComplete: true,
    };
  });
  return backups.toReversed();
}

function targetOf(text: string): Target {
  const [name = "", volumes] = text.split(" ");
  const undeclared = { volumes: undefined, sharedVolumes: [], identities: {} };
  return { data: refOf(name), ...(volumes === undefined ? undeclared : volumesOf(volumes)) };
}

function latest(target: string, history: string): string {
  const choice = chooseLatest({ backups: backupsOf(history), lineages: ["own"] }, targetOf(target));
  if (choice.kind === "chosen") return `${choice.backup.id} ${choice.backup.volumes.join()}`;
  return choice.kind === "none" ? "none" : `${choice.kind} ${choice.candidates.map(({ id }) => id).join()}`;
}

test.each([
  ["unchanged data", "db data=A", "db data=A; db data=A; web data=W", "2 data"],
  ["data without backups", "db data=A", "web data=W", "none"],
  ["a new volume without a backup", "db data=B", "db data=A confirmed", "other-data 1"],
  ["a new volume on a new fleet", "db data=B", "db data=A from=x; db data=A from=x", "2 data"],
  ["a new volume with a backup", "db data=B", "db data=A; db data=A; db data=B", "other-data 3,2"],
  ["a new volume that is lost", "db data", "db data=A confirmed; db data=B", "other-data 2,1"],
  ["a new volume that is deleted", "db", "db data=A confirmed; db data=B", "other-data 2,1"],
  ["a confirmed volume", "db data=B", "db data=A; db data=B confirmed", "2 data"],
  ["a confirmed volume that is lost", "db data", "db data=A; db data=B confirmed", "2 data"],
  ["restored data", "db data=A", "db data=A confirmed; db data=B", "1 data"],
  ["one new volume of two", "db a=A,b=C", "db a=A,b=B confirmed; db a=A,b=C", "other-data 2,1"],
  ["an added volume", "db a=A,b=B", "db a=A", "1 a"],
  ["a lost volume with another name", "db b", "db a=A", "other-data 1"],
  ["a converted volume", "db data=A", "volume:data *data=A; volume:other *other=B", "1 data"],
  ["a volume that became shared", "volume:data *data=A", "db data=A,logs=L", "1 data"],
  ["a lost volume with a later name", "db data", "db data=A; volume:data *data=A", "2 data"],
  ["a new, converted volume", "db data=B", "volume:data *data=A; volume:data *data=B", "other-data 2,1"],
  ["a user of a shared volume", "web a=A,*up=U", "web a=A,*up=U; worker a=W,*up=U", "1 a,up"],
  ["a deleted user of a shared volume", "web", "web a=A,*up=U; worker b=W,*up=U", "1 a,up"],
  ["a shared volume beside a new one", "volume:up *up=U", "web a=A,*up=U; web a=B,*up=U", "2 up"],
  ["data of 0.4.0", "db data", "db data; db data", "2 data"],
  ["adopted data", "db data=adopted-A", "db data; db data=adopted-A; db data", "3 data"],
  ["adopted data that is lost", "db data", "db data; db data=adopted-A", "2 data"],
  ["a new volume after backups of 0.4.0", "db data=B", "db data; db data=B", "other-data 2,1"],
  ["data beside a second fleet", "db data=A", "db data=A; db data=B confirmed from=x", "1 data"],
  ["lost data beside a rehearsal", "db data", "db data=A; db data=A from=x", "1 data"],
  ["a new volume after a reinstallation", "db data=B", "db data=A from=x; db data=B", "other-data 2,1"],
  ["a restored fleet", "db data", "db data=A from=x; db data=A from=x", "2 data"],
  ["a fleet that is restored twice", "db data", "db data from=x; db data=adopted-A from=y", "2 data"],
  [
    "a restored fleet that had two add-ons",
    "db data",
    "db data=A from=x; db data=A from=y by=weekly; db data=A from=x",
    "3 data",
  ],
  [
    "a restored fleet after a second fleet",
    "db data",
    "db data=A confirmed from=x; db data=B confirmed from=y",
    "other-installation 2,1",
  ],
  [
    "a restored fleet during a rehearsal",
    "db data",
    "db data=A from=y; db data=A from=x; db data=A from=y",
    "other-installation 3,2",
  ],
])("latest for %s", (_subject, target, history, expected) => {
  expect(latest(target, history)).toBe(expected);
});

test.each([
  ["earlier data of the name", "db data=B", "db data=A", { data: "A" }],
  ["converted data", "db data=A", "volume:data *data=A", { data: "A" }],
  ["data that has moved to another name", "db data=B", "db data=TAKEN", { data: "new" }],
  ["another deployment", "db data=B", "web files=A", { files: "new" }],
  ["another user of a shared volume", "web a,*up", "worker a=W,*up=U", { a: "new", up: "U" }],
  ["0.4.0, into adopted data", "db data=adopted-A", "db data", { data: "adopted-A" }],
  ["0.4.0, into new data", "db data=B", "db data", {}],
  ["another deployment of 0.4.0", "db data=adopted-A", "web data", { data: "new" }],
])("a backup of %s keeps its identity unless it is a fork", (_subject, target, history, expected) => {
  const backups = backupsOf(history);
  expect(
    backups.map((one) =>
      restoredIdentities(backups, targetOf(target), one, { inUse: ["TAKEN"], newIdentity: () => "new" }),
    ),
  ).toEqual([expected]);
});

test("the alternatives to a damaged backup are earlier backups of the same data", () => {
  const backups = backupsOf("db data=A; db data=B; web data=W; db data=B; db data=B");
  expect(earlierBackups(backups, "4").map(({ id }) => id)).toEqual(["2"]);
});
