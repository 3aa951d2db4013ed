/**
 * Converts a Compose service or project name to a DNS label. A deployment's name is a host name, so it cannot
 * contain capitals or underscores.
 */
export function labelOf(name: string): string {
  return name
    .toLowerCase()
    .replaceAll(/[._]+/g, "-")
    .slice(0, 63)
    .replaceAll(/^-+|-+$/g, "");
}

/** Returns the host name of a replica whose template sets none. The name fits into one DNS label. */
export function defaultHostname(deployment: string, replica: number): string {
  return `${deployment}-${replica}`.slice(-63).replace(/^-+/, "");
}
