/** The releases that today's program is held to. docs/internals/releasing.md says how one is added. */
import { join } from "node:path";

export interface Release {
  readonly version: string;
  readonly commit: string;
  /** The version of the protocol that it closed. */
  readonly protocol: number;
}

/** Its machines are outdated: a fleet of this release is upgraded through `lastRelease`. */
export const outdatedRelease: Release = {
  version: "0.1.0",
  commit: "06ab7e343904ddb23bc612cb2a392a95df1d87f2",
  protocol: 2,
};

/** A running fleet is upgraded from this release. */
export const lastRelease: Release = {
  version: "0.2.0",
  commit: "2bc311de063c9d72c16b3e633d248331ae8c6852",
  protocol: 3,
};

/** The oldest first. */
export const releases: readonly Release[] = [outdatedRelease, lastRelease];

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
