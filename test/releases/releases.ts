/**
 * The releases that the current build must stay compatible with. docs/internals/releasing.md explains how to
 * add one.
 */
import { join } from "node:path";

export interface Release {
  readonly version: string;
  readonly commit: string;
  /** The protocol version that this release closed. */
  readonly protocol: number;
}

/** The newest release that is refused. Its fleets must be upgraded through `baseRelease`. */
export const outdatedRelease: Release = {
  version: "0.4.0",
  commit: "5cea9f2301d998e981a67b4cdf0cb698c303738a",
  protocol: 5,
};

/** The newest release. Its protocol version is closed. */
export const lastRelease: Release = {
  version: "0.5.0",
  commit: "2215df7a9056159df9a754b3045ecdac03fe614f",
  protocol: 6,
};

/** The oldest release that can share a fleet with the current build. The upgrade tests start from it. */
export const baseRelease: Release = lastRelease;

/** All releases, oldest first. The stored fleet of each must open. */
export const releases: readonly Release[] = [
  { version: "0.1.0", commit: "06ab7e343904ddb23bc612cb2a392a95df1d87f2", protocol: 2 },
  { version: "0.2.0", commit: "2bc311de063c9d72c16b3e633d248331ae8c6852", protocol: 3 },
  { version: "0.3.0", commit: "f441e462a6cc843c7b1e3746c89254c0261b5a09", protocol: 4 },
  outdatedRelease,
  lastRelease,
];

export function nameOf({ commit }: Release): string {
  return commit.slice(0, 8);
}

export function fileOf(
  release: Release,
  file: "offers.txt" | "protocol.txt" | "fleet.tar.gz" | "fleet.yaml" | "fleet.json",
): string {
  return join(import.meta.dir, nameOf(release), file);
}

/** Returns the lines of a list file, without comments and empty lines. */
export async function readList(path: string): Promise<readonly string[]> {
  const lines = (await Bun.file(path).text()).split("\n");
  return lines.filter((line) => line !== "" && !line.startsWith("#"));
}
