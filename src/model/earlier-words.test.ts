import { expect, test } from "bun:test";
import { saysObjection } from "./earlier-words.ts";

test("the objections of a member of version 2 are told from its other refusals", () => {
  const objections = [
    "the invite was taken back; ask for a new one with muster invite",
    "the fleet has forgotten this machine; after muster down --forget it can join as a new one",
  ];
  const others = ["this invite is good at the machine that made it, and only there"];
  expect([...objections, ...others].filter(saysObjection)).toEqual(objections);
});
