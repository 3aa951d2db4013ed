import { expect, test } from "bun:test";
import { infinity, rlimitsOf } from "./ulimits.ts";

const files = new Map([
  [
    "/proc/self/limits",
    "Limit          Soft Limit  Hard Limit  Units\nMax open files            1024                 4096                 files     \n" +
      "Max core file size        0                    unlimited            bytes     \n",
  ],
  ["/proc/sys/fs/nr_open", "1048576\n"],
]);
const read = (path: string): string => files.get(path) ?? "";

test("a limit is capped by the agent's hard limit, or with CAP_SYS_RESOURCE by the kernel's", () => {
  const asked = { nofile: "100:5000" };
  expect(rlimitsOf(asked, new Set(), read)).toEqual({
    ok: false,
    detail: "the limit nofile can be at most 4096 on this node, not 5000",
  });
  expect(rlimitsOf(asked, new Set(["SYS_RESOURCE"]), read)).toEqual({
    ok: true,
    limits: [{ name: "nofile", number: 7, soft: 100n, hard: 5000n }],
  });
  expect(rlimitsOf({ nofile: "unlimited:unlimited" }, new Set(["SYS_RESOURCE"]), read)).toMatchObject({
    detail: "the limit nofile can be at most 1048576 on this node, not unlimited",
  });
});

test("unlimited becomes RLIM_INFINITY", () => {
  expect(rlimitsOf({ core: "0:unlimited" }, new Set(), read)).toMatchObject({
    limits: [{ soft: 0n, hard: infinity }],
  });
});
