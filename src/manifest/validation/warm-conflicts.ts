/** The fields of a spec that cannot be combined with `warm`. */
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { portsOf } from "../../model/deployment/template.ts";

export type WarmFields = Pick<DeploymentSpec, "job" | "template"> & { readonly guarantee?: string };

/** Returns the reason why the spec cannot have `warm`, as the rest of a sentence about that field. */
export function warmConflict({ job, guarantee, template }: WarmFields): string | undefined {
  const { warm, runtime, vm, oneOff, containers, networkMode } = template;
  if (warm === undefined) return undefined;
  if (runtime !== "vm") return "requires runtime: vm";
  if (vm !== undefined) return conflict("vm.boot", "a clone of a unikernel cannot get its own address");
  if (job !== undefined || oneOff !== undefined)
    return conflict("a job or a one-off run", "a clone would resume in the middle of another run's work");
  if (guarantee === "exclusive")
    return conflict("guarantee: exclusive", "a clone would keep an old fencing token");
  if (template.configSets !== undefined) return conflict("configSets", "a clone would keep old values");
  if (containers.some(({ expand }) => expand === true))
    return conflict("expand", "a clone would keep the values of another replica");
  if (containers.some(({ mounts }) => mounts.some(({ kind }) => kind === "scratch")))
    return conflict("scratch mounts", "a snapshot cannot include them");
  if (containers.some(({ mounts }) => mounts.some(({ kind }) => kind !== "tmpfs")))
    return conflict("volumes or bind mounts", "a snapshot cannot include them");
  if (containers.some(({ postStart }) => postStart !== undefined))
    return conflict("postStart", "a clone would run the hook a second time");
  const hasPort = networkMode !== "none" && portsOf(template).some(({ protocol }) => protocol === "tcp");
  const hasProbe = containers.some(({ probes }) => (probes.startup ?? probes.readiness) !== undefined);
  return hasPort || hasProbe
    ? undefined
    : "requires a TCP port, a startup probe or a readiness probe, which shows when to take the snapshot";
}

function conflict(field: string, reason: string): string {
  return `cannot be combined with ${field}: ${reason}; remove one of the two settings`;
}
