/** The WebAssembly runtime in a temporary directory, with an image that has only the given files. */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { wasmRuntime } from "../../src/adapters/runtimes/wasm/wasm-runtime.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { musterCommand } from "../integration/muster-command.ts";
import { makeOciRig, silentLogger, type OciRig } from "../integration/oci-rig.ts";

export function makeWasmRig(files: Readonly<Record<string, Uint8Array | string>>): OciRig {
  const rig = makeOciRig();
  rmSync(rig.layer, { recursive: true });
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(rig.layer, path)), { recursive: true });
    writeFileSync(join(rig.layer, path), content);
  }
  const options = { ...rig.options, selfCommand: musterCommand };
  return {
    ...rig,
    open: (changes) =>
      wasmRuntime({ clock: new SystemClock(), log: silentLogger }, { ...options, ...changes }),
  };
}
