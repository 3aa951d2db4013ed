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
