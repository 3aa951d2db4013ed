import { expect, test } from "bun:test";
import { defined } from "../../../../model/assert.ts";
import { seccompFilter, type SeccompRule } from "./seccomp.ts";

test("the filter covers the native architecture and its 32-bit variant", () => {
  expect(seccompFilter("x64", [])).toMatchObject({
    architectures: expect.arrayContaining(["SCMP_ARCH_X86_64", "SCMP_ARCH_X86"]),
  });
  expect(seccompFilter("arm64", [])).toMatchObject({
    architectures: expect.arrayContaining(["SCMP_ARCH_AARCH64"]),
  });
  expect(seccompFilter("riscv64", [])).toBeUndefined();
});

/** Returns `allowed`, or the error number that a call with this first argument gets. */
function verdictOf(
  name: string,
  capabilities: readonly string[] = [],
  argument = 0,
  processor = "x64",
): number | "allowed" {
  const { syscalls, defaultErrnoRet } = defined(seccompFilter(processor, capabilities), "a filter");
  const matches = ({ op, value, valueTwo }: NonNullable<SeccompRule["args"]>[number]): boolean => {
    if (op === "SCMP_CMP_MASKED_EQ") return (argument & value) === valueTwo;
    return argument === value;
  };
  const rules = syscalls.filter(({ names, args = [] }) => names.includes(name) && args.every(matches));
  expect(rules.length, `rules for ${name}`).toBeLessThan(2);
  const [rule] = rules;
  return rule === undefined ? defaultErrnoRet : (rule.errnoRet ?? "allowed");
}

const [EPERM, ENOSYS] = [1, 38];

test("ordinary calls are allowed, known dangerous ones get EPERM, and all others get ENOSYS", () => {
  for (const name of ["openat", "futex", "ptrace", "mmap2", "arch_prctl"])
    expect(verdictOf(name)).toBe("allowed");
  expect(verdictOf("set_tls", [], 0, "arm64")).toBe("allowed");
  for (const name of ["keyctl", "io_uring_setup", "mount", "lsm_set_self_attr"])
    expect(verdictOf(name)).toBe(EPERM);
  for (const name of ["clone3", "open_tree_attr", "file_setattr", "of_a_later_kernel"])
    expect(verdictOf(name)).toBe(ENOSYS);
});

test("a capability allows only its own system calls", () => {
  for (const name of ["mount", "unshare", "clone3", "bpf"])
    expect(verdictOf(name, ["CAP_SYS_ADMIN"])).toBe("allowed");
  for (const name of ["reboot", "keyctl", "open_by_handle_at", "chroot"])
    expect(verdictOf(name, ["CAP_SYS_ADMIN"])).toBe(EPERM);
  expect(verdictOf("bpf", ["CAP_BPF"])).toBe("allowed");
  expect(verdictOf("chroot", ["CAP_SYS_CHROOT"])).toBe("allowed");
});

test("socket, personality and clone are allowed only with harmless arguments", () => {
  const allowedOf = (name: string, values: readonly number[]): readonly number[] =>
    values.filter((value) => verdictOf(name, [], value) === "allowed");
  const families = [...Array(64).keys(), 2 ** 32 + 40];
  expect(allowedOf("socket", families)).toEqual([
    0, 1, 2, 7, 8, 9, 10, 13, 14, 15, 16, 17, 18, 21, 22, 24, 26, 27, 28, 29, 30, 31, 32, 33, 35, 36, 39, 41,
    42, 43, 44, 45,
  ]);
  expect(allowedOf("socketpair", families)).toEqual([1, 30]);
  expect(allowedOf("personality", [0, 8, 0x4_0000, 0x20_0000, 0xffff_ffff])).toEqual([0, 8, 0xffff_ffff]);
  expect(allowedOf("clone", [0x11, 0x1000_0011, 0x4000_0011])).toEqual([0x11]);
  expect(verdictOf("clone", ["CAP_SYS_ADMIN"], 0x1000_0011)).toBe("allowed");
});
