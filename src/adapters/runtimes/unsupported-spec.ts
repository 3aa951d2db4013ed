/**
 * The check of a container spec against the table of runtimes. A stored spec may use a field that its runtime
 * has since been marked as not supporting.
 */
import type { RuntimeKind } from "../../model/runtimes/runtime-table.ts";
import { unsupportedOf } from "../../model/runtimes/unsupported.ts";
import type { ContainerSpec } from "../../ports/container-runtime.ts";

/** Returns the reason why the runtime cannot honour the spec, or undefined if it can. */
export function unsupportedIn(spec: ContainerSpec, kind: RuntimeKind): string | undefined {
  // The agent always fills in these four, so their values do not show what the user asked for.
  const { env: _env, user: _user, workingDirectory: _directory, hostname: _hostname, ...fields } = spec;
  const shared = spec.machineNamespaces ?? [];
  return unsupportedOf(kind, {
    ...fields,
    ...(spec.pidSandbox !== undefined && { shareProcesses: true }),
    ...(shared.includes("network") ? { networkMode: "host" } : {}),
    ...(shared.includes("pid") ? { pid: "host" } : {}),
    ...(shared.includes("ipc") ? { ipc: "host" } : {}),
  })[0]?.message;
}
