/** Replicas as API callers. A replica is identified by the socket that it connects to. */
import type { Caller, ProgramReplica } from "./caller.ts";

export const socketDirectoryInside = "/run/muster";
export const socketName = "muster.sock";

/**
 * Returns the caller for a replica. The caller's role applies outside the replica's own deployment and store.
 * The caller's name contains a slash, so it cannot collide with an account name.
 */
export function programCaller(program: ProgramReplica): Caller {
  const { deployment, replica, api } = program;
  const known = { name: `${deployment}/${replica}`, program };
  if (api === "fleet") return { ...known, role: "operator" };
  if (api === "read") return { ...known, role: "viewer" };
  return { ...known, role: api === "self" ? "viewer" : "editor", namespaces: deployment.split("/", 1) };
}

export function isProgramName(caller: string | undefined): boolean {
  return caller?.includes("/") === true;
}

/** Whether the deployment or store of this name is the calling program's own. */
export function isOwn(
  { program }: Caller,
  { namespace, name }: { readonly namespace?: string | undefined; readonly name?: string | undefined },
): boolean {
  return program !== undefined && name !== undefined && program.deployment === `${namespace}/${name}`;
}

/** Whether the caller sees nothing but its own deployment and store. */
export function isSelfOnly({ program }: Caller): boolean {
  return program?.api === "self";
}
