import { expect, test } from "bun:test";
import { withVolumeNames, wordedFor } from "./volume-names.ts";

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
