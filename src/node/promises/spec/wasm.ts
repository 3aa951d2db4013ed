/** The parts of a container spec that concern WebAssembly. */
import type { ContainerTemplate } from "../../../model/deployment/spec.ts";
import type { Image } from "../../../model/images/image.ts";
import { runtimeKindOf, type RuntimeKind } from "../../../model/runtimes/runtime-table.ts";
import { RuntimeError, type ContainerSpec } from "../../../ports/container-runtime.ts";

/** Runtimes that may have a WebAssembly engine of their own. */
const mayHaveEngine: ReadonlySet<RuntimeKind> = new Set(["executable", "shim", "unikernel"]);

/**
 * Adds the settings of the runtime `wasm`. Throws RuntimeError if the image's platform is WebAssembly, and the
 * runtime runs only Linux programs.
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
  if (image.config.isWasm !== true || mayHaveEngine.has(kind)) return spec;
  const detail = `the image ${template.image} is WebAssembly, not a Linux program: set runtime: wasm`;
  throw new RuntimeError(`create ${spec.id}: ${detail}`, { code: "bad-command", id: spec.id, detail });
}
