/** Runs a WASI preview 1 module, with the container's root as its file system. */
import { readFileSync } from "node:fs";
import { WASI } from "node:wasi";
import type { Program } from "../runner/child.ts";
import { invalidFile, RunnerFailure, trapped, unsupportedImports } from "../runner/failure.ts";
import { correctedImports } from "./corrected-imports.ts";

const namespace = "wasi_snapshot_preview1";

/** Returns 0 if `_start` returns. `proc_exit` exits the process. */
export function runModule({ path, args, env }: Program): number {
  const module = compile(path);
  const wasi = new WASI({ version: "preview1", args: [...args], env, preopens: { "/": "/" } });
  const imports = correctedImports(wasi);
  const missing = WebAssembly.Module.imports(module)
    .filter((one) => one.module !== namespace || !Object.hasOwn(imports, one.name))
    .map((one) => `${one.module}.${one.name}`);
  if (missing.length > 0) throw unsupportedImports(path, missing, "WASI preview 1");
  for (const name of ["_start", "memory"])
    if (!WebAssembly.Module.exports(module).some((one) => one.name === name))
      throw new RunnerFailure(
        `${path} does not export ${name}: build it as a WASI command, not as a library`,
      );
  try {
    wasi.start(new WebAssembly.Instance(module, { [namespace]: imports }));
    return 0;
  } catch (error) {
    throw trapped(path, error);
  }
}

function compile(path: string): WebAssembly.Module {
  const bytes = readFileSync(path);
  try {
    return new WebAssembly.Module(bytes);
  } catch (error) {
    throw invalidFile(path, error);
  }
}
