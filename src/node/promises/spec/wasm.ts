/** The parts of a container spec that concern WebAssembly. */
import type { ContainerTemplate } from "../../../model/deployment/spec.ts";
import type { Image } from "../../../model/images/image.ts";
import { runtimeKindOf, type RuntimeKind } from "../../../model/runtimes/runtime-table.ts";
import { RuntimeError, type ContainerSpec } from "../../../ports/container-runtime.ts";

/** Runtimes that may have a WebAssembly engine of their own, or whose command is not a file of the image. */
const unchecked: ReadonlySet<RuntimeKind> = new Set(["executable", "shim", "process", "unikernel"]);

/**
 * Adds the settings of the runtime `wasm`. Throws RuntimeError if the container's program is WebAssembly, and
 * its runtime runs only Linux programs.
 */
export function withWasmSettings(
  spec: ContainerSpec,
  template: ContainerTemplate,
  image: Image,
): ContainerSpec {
  const kind = runtimeKindOf(spec);
  if (kind === "wasm") {
    const ports = template.ports
      .filter(({ protocol }) => protocol === "tcp")
      .map(({ container }) => container);
    const stopSignal = template.stopSignal ?? image.config.stopSignal ?? "SIGTERM";
    return { ...spec, wasm: { ports: [...new Set(ports)], stopSignal } };
  }
  const [program = ""] = spec.args;
  const isWasmImage = image.config.isWasm === true;
  if (unchecked.has(kind) || !(isWasmImage || program.endsWith(".wasm"))) return spec;
  const subject = isWasmImage ? `the image ${template.image}` : `the command ${program}`;
  const detail = `${subject} is WebAssembly, not a Linux program: set runtime: wasm`;
  throw new RuntimeError(`create ${spec.id}: ${detail}`, { code: "bad-command", id: spec.id, detail });
}
