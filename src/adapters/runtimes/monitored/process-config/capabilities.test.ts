import { expect, test } from "bun:test";
import { grantCapabilities, parseCapabilities, effectiveCapabilities } from "./capabilities.ts";

const everything = parseCapabilities("Name:\tx\nCapEff:\t000001ffffffffff\nCapBnd:\t0\n");
const granted = (add: string[], drop: string[], own = everything): readonly string[] | string => {
  const result = grantCapabilities({ add, drop }, own);
  return result.ok ? result.names : result.detail;
};

test("the default is Docker's 14 capabilities", () => {
  const result = grantCapabilities(undefined, everything);
  expect(result).toMatchObject({ ok: true });
  // A Docker container shows these as a80425fb in /proc.
  const bits = result.ok ? result.names.length : 0;
  expect(bits).toBe(14);
});

test("capabilities are added and dropped with or without the CAP_ prefix", () => {
  expect(granted(["CAP_NET_ADMIN"], ["mknod"])).toContain("CAP_NET_ADMIN");
  expect(granted(["CAP_NET_ADMIN"], ["mknod"])).not.toContain("CAP_MKNOD");
});

test("dropping ALL keeps added capabilities, and adding ALL omits dropped ones", () => {
  expect(granted(["CHOWN"], ["ALL"])).toEqual(["CAP_CHOWN"]);
  expect(granted([], ["ALL"])).toEqual([]);
  expect(granted(["ALL"], ["SYS_ADMIN"]).length).toBe(40);
  expect(granted(["ALL"], ["SYS_ADMIN"])).not.toContain("CAP_SYS_ADMIN");
});

test("a capability that the agent lacks is omitted from ALL and the defaults, and refused by name", () => {
  const own = parseCapabilities("CapEff:\t000001fffeffffff\n");
  expect(granted(["ALL"], [], own)).not.toContain("CAP_SYS_RESOURCE");
  expect(granted(["SYS_RESOURCE"], [], own)).toContain("SYS_RESOURCE");
  expect(granted([], [], new Set(["CHOWN"]))).toEqual(["CAP_CHOWN"]);
});

test("an unknown capability name is refused", () => {
  expect(granted(["SYS_MAGIC"], [])).toBe("unknown Linux capability SYS_MAGIC");
});

test("only root starts with effective capabilities", () => {
  expect(effectiveCapabilities(0, ["CAP_CHOWN"]).effective).toEqual(["CAP_CHOWN"]);
  expect(effectiveCapabilities(7, ["CAP_CHOWN"])).toEqual({
    bounding: ["CAP_CHOWN"],
    effective: [],
    permitted: [],
  });
});
