/** The machine that a Compose file is read on, as it is. */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { ok, refused } from "../../../../model/outcome.ts";
import type { Surroundings } from "./surroundings.ts";

/** Far over what any such file may have. */
const fileBytesMax = 8 * 1024 * 1024;
/** More than a program is configured by. */
const filesMax = 64;

export function surroundingsOf(env: Surroundings["env"], folder = "."): Surroundings {
  return {
    env,
    folder: resolve(folder),
    architecture: process.arch === "x64" ? "amd64" : process.arch,
    read(path) {
      try {
        const stat = statSync(path);
        // What is no file may have no end.
        if (!stat.isFile())
          return refused({ isMissing: false, message: stat.isDirectory() ? "is a folder" : "is no file" });
        if (stat.size > fileBytesMax) return refused({ isMissing: false, message: "is larger than 8 MiB" });
        return ok(readFileSync(path));
      } catch (error) {
        const code = error instanceof Error && "code" in error ? String(error.code) : "";
        if (code === "ENOENT" || code === "ENOTDIR")
          return refused({ isMissing: true, message: "is not there" });
        return refused({ isMissing: false, message: `cannot be read${code === "" ? "" : `: ${code}`}` });
      }
    },
    look(path) {
      try {
        const stat = statSync(path);
        return { isFile: stat.isFile(), mode: stat.mode & 0o777 };
      } catch {
        return undefined;
      }
    },
    filesBelow(path) {
      const files: string[] = [];
      const enter = (below: string): boolean =>
        readdirSync(join(path, below), { withFileTypes: true }).every((entry) => {
          const name = join(below, entry.name);
          if (entry.isDirectory()) return enter(name);
          return statSync(join(path, name)).isFile() && files.push(name) <= filesMax;
        });
      try {
        return enter("") ? files.toSorted() : undefined;
      } catch {
        return undefined;
      }
    },
  };
}
