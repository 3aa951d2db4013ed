/** The functions that the agent loads through FFI are invisible to the tools that compute a package's dependencies. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { ffiGlibcVersion } from "../scripts/build-packages.ts";
import { programOutput } from "../src/linux/run-program.ts";
import { hasPrograms } from "./integration/machine-needs.ts";
import { texts } from "./tree.ts";

test.skipIf(!hasPrograms("the symbols of glibc", ["readelf"]))(
  "the packages require a glibc that has every function of the FFI bindings",
  async () => {
    const bound = [...texts].flatMap(([path, text]) =>
      /^src\/.*(?<!\.test)\.ts$/.test(path) ? (text.match(/\w+(?=: \{\s+args: \[)/g) ?? []) : [],
    );
    expect(bound).toContain("renameat2");
    const libc = /\S+\/libc\.so\.6/.exec(readFileSync("/proc/self/maps", "utf8"))?.[0] ?? "";
    const symbols = await programOutput(["readelf", "--dyn-syms", "--wide", libc]);
    // The default version also reveals a function that has moved from libpthread.
    const newer = [...symbols.matchAll(/ (\w+)@@GLIBC_(\d+\.\d+)/g)].filter(
      ([, name = "", version]) =>
        bound.includes(name) && Bun.semver.order(`${version}.0`, `${ffiGlibcVersion}.0`) > 0,
    );
    expect(newer.map(([text]) => text)).toEqual([]);
  },
);
