import { expect, test } from "bun:test";
import { processorVariant, variantIn } from "./cpu-variant.ts";

const v2 = "fpu cx16 lahf_lm popcnt pni sse4_1 sse4_2 ssse3";
const v3 = `${v2} avx avx2 bmi1 bmi2 f16c fma abm movbe xsave`;
const arm = "fp asimd aes crc32 atomics asimdrdm";

test.each([
  ["amd64", "flags\t\t: fpu sse2 avx512f", ""],
  ["amd64", `processor\t: 0\nflags\t\t: ${v2}\nbugs\t\t: avx`, "v2"],
  ["amd64", `flags\t\t: ${v3}`, "v3"],
  ["amd64", `flags\t\t: ${v3} avx512f avx512bw avx512cd avx512dq avx512vl`, "v4"],
  ["arm64", "Features\t: fp asimd", ""],
  ["arm64", `Features\t: ${arm}`, "v8.1"],
  ["arm64", `Features\t: ${arm} sve2`, "v8.1"],
  ["riscv64", "isa\t: rv64imafdc", ""],
])("%s with cpuinfo %p is variant %p", (architecture, info, variant) => {
  expect(variantIn(architecture, info)).toBe(variant);
});

test("this machine's CPU has a known variant or none", async () => {
  const architecture = process.arch === "x64" ? "amd64" : process.arch;
  expect(await processorVariant(architecture)).toMatch(/^(v[2-4]|v8\.[1-5]|v9|)$/);
});
