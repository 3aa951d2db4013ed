/** Builds the WebAssembly programs of the tests, with Debian's clang and the wasm-tools in jco. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

export const wasmTools = ["clang", "wasm-ld"];

/** Compiles a C file to a module. A relative path is resolved in this folder. */
export function buildModule(source: string, ...flags: readonly string[]): Uint8Array {
  const directory = mkdtempSync(join(tmpdir(), "muster-wasm-"));
  const output = join(directory, "out.wasm");
  try {
    execFileSync("clang", ["--target=wasm32-wasi", "-s", ...flags, "-o", output, source], {
      cwd: import.meta.dir,
    });
    return readFileSync(output);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

export async function buildComponent(world: "server" | "command"): Promise<Uint8Array> {
  const { componentEmbed, componentNew } = await import("@bytecodealliance/jco-transpile/wasm-tools");
  const binary = buildModule("component.c", `-D${world}`, "-mexec-model=reactor", "-mbulk-memory");
  const witSource = readFileSync(join(import.meta.dir, "worlds.wit"), "utf8");
  return componentNew(await componentEmbed({ binary, witSource, world }));
}

/** Assembles a module or component from the text format. */
export async function assemble(text: string): Promise<Uint8Array> {
  return (await import("@bytecodealliance/jco-transpile/wasm-tools")).parse(text);
}
