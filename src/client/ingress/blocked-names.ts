/**
 * Messages about a host name that another deployment or namespace owns, for `muster ingress`, `plan` and
 * `apply`.
 */
import type { Blocked } from "../../model/ingress/owners.ts";
import { hostReleaseMs } from "../../model/ingress/status.ts";
import { formatAge } from "../../format/duration.ts";

export interface BlockMessage {
  readonly cause: string;
  readonly next: string;
  /** The command within `next`. */
  readonly command: string;
}

export function formatBlock(
  host: string,
  { takenBy, reserved, isExclusive }: Blocked & { readonly takenBy: string },
): BlockMessage {
  const isNamespace = !takenBy.includes("/");
  const owner = isNamespace ? `the namespace ${takenBy}` : takenBy;
  if (reserved !== undefined) {
    const command = releaseCommand(reserved);
    const cause = `${owner} no longer declares ${reserved}, but the name stays reserved for ${formatAge(hostReleaseMs)}`;
    return { cause, next: `an operator can free it now: ${command}`, command };
  }
  const command = `muster ingress ${quoted(host)}`;
  const shows = `${command} shows who declares it`;
  if (isExclusive === true) {
    const cause = `the host belongs to an operator's deployment (${isNamespace ? "in " : ""}${owner}), so its paths cannot be shared`;
    return { cause, next: `use another host name; ${shows}`, command };
  }
  const release = isNamespace ? `. Once ${takenBy} has dropped it, ${releaseCommand(host)} frees it` : "";
  const override = isNamespace ? " (a Compose override file replaces names only with !override)" : "";
  const next = `remove the name from one of the two${override}; ${shows}${release}`;
  return { cause: `${owner} has claimed it first`, next, command };
}

export function releaseCommand(host: string): string {
  return `muster ingress release ${quoted(host)}`;
}

/** Quotes a wildcard, which a shell would expand. */
export function quoted(host: string): string {
  return host.startsWith("*") ? `'${host}'` : host;
}
