/** Detects the CPU's variant as named in image platforms, such as `v3` for amd64 or `v8.2` for arm64. */
import { open } from "node:fs/promises";

interface Level {
  readonly variant: string;
  /** The /proc/cpuinfo flags required in addition to those of all earlier levels. */
  readonly flags: string;
}

/**
 * amd64: the x86-64 psABI levels. arm64: the mandatory features of each architecture version that are visible
 * to user space and named by the kernel (Documentation/arch/arm64/elf_hwcaps.rst).
 */
const levels: Readonly<Record<string, readonly Level[]>> = {
  amd64: [
    { variant: "v2", flags: "cx16 lahf_lm popcnt pni sse4_1 sse4_2 ssse3" },
    { variant: "v3", flags: "avx avx2 bmi1 bmi2 f16c fma abm movbe xsave" },
    { variant: "v4", flags: "avx512f avx512bw avx512cd avx512dq avx512vl" },
  ],
  arm64: [
    { variant: "v8.1", flags: "crc32 atomics asimdrdm" },
    { variant: "v8.2", flags: "dcpop" },
    { variant: "v8.3", flags: "lrcpc paca jscvt fcma" },
    { variant: "v8.4", flags: "asimddp dit flagm ilrcpc uscat" },
    { variant: "v8.5", flags: "flagm2 frint ssbs sb dcpodp bti" },
    { variant: "v9", flags: "sve2" },
  ],
};
/**
 * Only this much of /proc/cpuinfo is read. The first CPU's entry takes about 2 KB, and listing all CPUs can
 * be slow.
 */
const infoBytes = 8 * 1024;

/** Returns the CPU's variant, or an empty string if the architecture has none or no known one matches. */
export async function processorVariant(architecture: string): Promise<string> {
  const file = await open("/proc/cpuinfo", "r").catch(() => undefined);
  if (file === undefined) return "";
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(infoBytes), 0, infoBytes, 0);
    return variantIn(architecture, buffer.toString("latin1", 0, bytesRead));
  } finally {
    await file.close();
  }
}

export function variantIn(architecture: string, info: string): string {
  const [, line = ""] = /^(?:flags|Features)\s*:(.*)$/m.exec(info) ?? [];
  const flags = new Set(line.split(/\s+/));
  const all = levels[architecture] ?? [];
  const missing = all.findIndex((level) => level.flags.split(" ").some((flag) => !flags.has(flag)));
  const reached = missing === -1 ? all : all.slice(0, missing);
  return reached.at(-1)?.variant ?? "";
}
