/** The releases that today's program is held to. docs/releasing.md says how one is added. */
import { join } from "node:path";

export interface Release {
  readonly commit: string;
  /** The version of the protocol that it closed. */
  readonly protocol: number;
}

/** What a fleet is upgraded from. */
export const lastRelease: Release = { commit: "06ab7e343904ddb23bc612cb2a392a95df1d87f2", protocol: 2 };

/** The oldest first. */
export const releases: readonly Release[] = [lastRelease];

export function nameOf({ commit }: Release): string {
  return commit.slice(0, 8);
}

export function fileOf(
  release: Release,
  file: "offers.txt" | "protocol.txt" | "fleet.tar.gz" | "fleet.yaml" | "fleet.json",
): string {
  return join(import.meta.dir, nameOf(release), file);
}

/** The lines of a list, without comments and empty ones. */
export async function readList(path: string): Promise<readonly string[]> {
  const lines = (await Bun.file(path).text()).split("\n");
  return lines.filter((line) => line !== "" && !line.startsWith("#"));
}
