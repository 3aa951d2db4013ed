import { expect, test } from "bun:test";
import { omitUndefined } from "./omit-undefined.ts";

test("drops undefined values, and keeps other falsy values and the key order", () => {
  const fields = { z: 0, gone: undefined, b: null, a: "", no: false };
  expect(JSON.stringify(Object.keys(omitUndefined(fields)))).toBe('["z","b","a","no"]');
  expect(fields).toHaveProperty("gone");
});

test("does not override an earlier property when it is spread", () => {
  const limits = (tail: number | undefined): { tail: number } => ({ tail: 10, ...omitUndefined({ tail }) });
  expect([limits(undefined), limits(0)]).toStrictEqual([{ tail: 10 }, { tail: 0 }]);
});

test("the result fits exact optional properties", () => {
  const query = (name: string, tail: number | undefined): { name: string; tail?: number } =>
    omitUndefined({ name, tail });
  expect(query("web", undefined)).toStrictEqual({ name: "web" });
  expect(query("web", 5)).toStrictEqual({ name: "web", tail: 5 });
});
