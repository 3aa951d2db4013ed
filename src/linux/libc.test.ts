import { expect, test } from "bun:test";
import { constants } from "node:os";
import { errnoName, openLibc, SystemCallError } from "./libc.ts";

test("errno is readable after a failed call", () => {
  const libc = openLibc({ close: { args: ["i32"], returns: "i32" }, getpid: { args: [], returns: "i32" } });
  expect(libc.symbols.getpid()).toBe(process.pid);
  expect(libc.symbols.close(-1)).toBe(-1);
  expect(libc.errno()).toBe(constants.errno.EBADF);
  libc.close();
});

test("error numbers are formatted as symbolic names", () => {
  expect(errnoName(constants.errno.ENOENT)).toBe("ENOENT");
  expect(errnoName(4_000)).toBe("errno 4000");
  expect(new SystemCallError("mount x on /y", constants.errno.EBUSY).message).toBe("mount x on /y: EBUSY");
});
