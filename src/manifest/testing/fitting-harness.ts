/** Test helpers that make randomly generated templates valid. */
import type { ContainerTemplate, ReplicaTemplate, Scale } from "../../model/deployment/spec.ts";
import { scaleConflict } from "../../model/deployment/autoscaling.ts";
import { conflictsOf } from "../validation/conflicts.ts";
import type { SleepPolicy } from "../../model/deployment/sleep.ts";
import { sleepConflicts, type SleepConflictFields } from "../../model/deployment/sleep-conflicts.ts";

/** Removes conflicting settings one at a time until the template is valid. */
export function withoutConflicts(generated: ReplicaTemplate): ReplicaTemplate {
  let clean = generated;
  for (;;) {
    const conflict = conflictsOf(clean, (list, index) => [list, index])[0];
    if (conflict === undefined) return clean;
    const [list, index, field, item] = conflict.path;
    if (list === "dns") {
      const { resolvers: _resolvers, ...others } = clean;
      clean = others;
      continue;
    }
    if (list === "sharedMemory" || list === "sysctls") {
      const { sharedMemoryBytes: _bytes, sysctls: _sysctls, ...others } = clean;
      clean = others;
      continue;
    }
    if (list !== "containers" && list !== "initContainers") throw new Error(conflict.message);
    const containers = clean[list].map((one, at): ContainerTemplate => {
      if (at !== index) return one;
      if (field === "name") return { ...one, name: `${one.name}${list === "containers" ? "c" : "i"}${at}` };
      if (field === "userNamespace") return { ...one, userNamespace: false };
      if (field === "capabilities") return { ...one, capabilities: { add: [], drop: [] } };
      if (field === "resources") {
        const { reservedCpuMillis: _cpu, reservedMemoryBytes: _memory, ...resources } = one.resources;
        return { ...one, resources };
      }
      if (field === "probes") return { ...one, probes: {} };
      if (field === "preStop" || field === "init" || field === "sidecar") {
        const { preStop: _stop, sidecar: _sidecar, init: _init, ...others } = one;
        return others;
      }
      if (field === "devices") {
        const { devices: _devices, ...others } = one;
        return others;
      }
      if (field === "ports" || field === "mounts" || field === "files")
        return { ...one, [field]: one[field].filter((_, position) => position !== item) };
      throw new Error(`${conflict.path.join(".")}: ${conflict.message}`);
    });
    clean = { ...clean, [list]: containers };
  }
}

/**
 * Adds `scale` to the spec if that causes no conflict. Also sets `replicas` to one of the two values that a
 * manifest with `scale` can produce: 0 or `scale.min`.
 */
export function withScale<Spec extends Parameters<typeof scaleConflict>[0] & { readonly replicas: number }>(
  spec: Spec,
  scale: Scale | undefined,
): Spec {
  if (scale === undefined || scaleConflict({ ...spec, scale }) !== undefined) return spec;
  return { ...spec, scale, replicas: spec.replicas % 4 === 0 ? 0 : scale.min };
}

/** Adds `sleep` to the spec if that causes no conflict, and lowers the replica counts as `min: 0` does. */
export function withSleep<
  Spec extends SleepConflictFields & { readonly replicas: number; readonly scale?: Scale },
>(spec: Spec, sleep: SleepPolicy | undefined): Spec {
  if (sleep === undefined || sleepConflicts({ ...spec, sleep }).length > 0) return spec;
  const range = spec.scale === undefined ? {} : { scale: { ...spec.scale, min: 1 } };
  return { ...spec, ...range, sleep, replicas: Math.min(1, spec.replicas) };
}
