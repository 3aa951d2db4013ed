import { expect, test } from "bun:test";
import { existsSync } from "node:fs";
import { constants } from "node:os";
import { errnoName, openLibc, SystemCallError } from "./libc.ts";

test("errno is readable after a failed call", () => {
  const libc = openLibc({ close: { args: ["i32"], returns: "i32" }, getpid: { args: [], returns: "i32" } });
  expect(libc.symbols.getpid()).toBe(process.pid);
  expect(libc.symbols.close(-1)).toBe(-1);
  expect(libc.errno()).toBe(constants.errno.EBADF);
  libc.close();
});

test("errno survives a failed system call of the JavaScript runtime", () => {
  const libc = openLibc({ lseek: { args: ["i32", "i64", "i32"], returns: "i64" } });
  expect(libc.symbols.lseek(-1, 0, 0)).toBe(-1n);
  expect(existsSync("/proc/self/absent")).toBe(false);
  expect(libc.errno()).toBe(constants.errno.EBADF);
  libc.close();
});

test("a 64-bit result is exact", () => {
  const libc = openLibc({ labs: { args: ["i64"], returns: "i64" } });
  const values = [31n, 32n, 53n, 62n].flatMap((bits) => [-1n, 0n, 1n].map((step) => (1n << bits) + step));
  expect(values.map((value) => libc.symbols.labs(value))).toEqual(values);
  libc.close();
});

test("error numbers are formatted as symbolic names", () => {
  expect(errnoName(constants.errno.ENOENT)).toBe("ENOENT");
  expect(errnoName(4_000)).toBe("errno 4000");
  expect(new SystemCallError("mount x on /y", constants.errno.EBUSY).message).toBe("mount x on /y: EBUSY");
});
