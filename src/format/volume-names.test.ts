import { expect, test } from "bun:test";
import { withVolumeNames, wordedFor, formatCommand, formatName, formatReplicaName } from "./volume-names.ts";
import { formatSymptom } from "./deployment-status.ts";
import type { Symptom } from "../model/problems/deployment-problem.ts";

test.each([
  ["no leader of shop/volume--up responds", "no leader of volume shop/up responds"],
  ["replica 0 of shop/volume--up cannot move", "volume shop/up cannot move"],
  ["there is no deployment shop/volume--up", "there is no volume shop/up"],
  ["shop/volume--up/0: replica 0 loses no data", "volume shop/up: the volume loses no data"],
  ["this node's copy of shop/volume--up/up was kept", "this node's copy of volume shop/up was kept"],
  ["run muster volume forget shop/volume--up n1", "run muster volume forget shop/volume:up n1"],
  ["muster recover volume--up -n shop", "muster recover volume:up -n shop"],
  ["muster volume rm volume--up/up -n shop", "muster volume rm --copy up -n shop"],
])("%p is shown as %p", (text, shown) => {
  expect(withVolumeNames(text)).toBe(shown);
});

test.each(["shop/my-volume--up", "cannot open /srv/volume--up", "lost (replica 0 on n1)"])(
  "%p is unchanged in a text about a deployment",
  (text) => {
    expect(wordedFor("shop/web", text)).toBe(text);
  },
);

test.each([
  ["shop/volume--up", "volume shop/up", "volume shop/up", "muster inspect volume:up -n shop"],
  ["shop/web", "shop/web", "shop/web/0", "muster inspect web -n shop"],
])("%p has the name %p, the replica %p and the command %p", (deployment, name, replica, command) => {
  expect(formatName(deployment)).toBe(name);
  expect(formatReplicaName(deployment, 0)).toBe(replica);
  expect(formatCommand({ kind: "inspect", deployment })).toBe(command);
});

const primary = { replica: 0, nodeName: "n1" };

test.each<[Symptom, string]>([
  [{ kind: "lost", ...primary, restarts: 0 }, "lost (primary on n1)"],
  [{ kind: "moving", ...primary, restarts: 0 }, "moving: the volume is stopped on n1 while its data moves"],
  [{ kind: "new-copy", ...primary, cause: "it syncs" }, "the new copy on n1 is not current yet: it syncs"],
  [{ kind: "updating", updated: 0, desired: 1 }, "updating: not mounted again yet"],
])("the symptom %j of a volume names no replica", (symptom, shown) => {
  expect(formatSymptom(symptom, "volume--up")).toBe(shown);
});
