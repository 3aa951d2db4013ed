/**
 * Selects the manifest for this machine from an index (image-spec image-index.md). Variants are ranked as in
 * containerd.
 */
import { isWasmPlatform } from "../../../model/images/wasm.ts";
import type { Index, Platform } from "./manifest.ts";

/**
 * Returns the best match, or undefined. Attestations (platform "unknown") are never chosen. Nor are entries
 * without a platform, whose configs the caller must inspect.
 */
export function choosePlatform(index: Index, wanted: Platform): Index["manifests"][number] | undefined {
  let best: Index["manifests"][number] | undefined;
  let bestRank = Number.POSITIVE_INFINITY;
  // A node without a matching Linux entry must refuse the replica, so that a node with one runs it.
  const linux = index.manifests.filter(({ platform }) => platform?.os.toLowerCase() === wanted.os);
  for (const candidate of linux.length > 0 ? linux : index.manifests) {
    const rank = candidate.platform === undefined ? undefined : platformRank(candidate.platform, wanted);
    // On a tie the first entry wins, since an index is ordered by preference.
    if (rank === undefined || rank >= bestRank) continue;
    best = candidate;
    bestRank = rank;
  }
  return best;
}

/** The 32-bit architecture that each 64-bit CPU can also run. */
const narrowerPlatforms: ReadonlyMap<string, Platform> = new Map([
  ["amd64", { os: "linux", architecture: "386", variant: undefined }],
  ["arm64", { os: "linux", architecture: "arm", variant: "v8" }],
]);
/** Added to the rank of a 32-bit image, so that any image of the native architecture ranks better (lower). */
const narrowerRank = 100;

/** Architecture aliases, as in containerd. */
const aliases: ReadonlyMap<string, string> = new Map([
  ["x86_64", "amd64"],
  ["x86-64", "amd64"],
  ["aarch64", "arm64"],
  ["i386", "386"],
  ["armhf", "arm"],
  ["armel", "arm"],
]);

/**
 * Returns 0 for an exact match or WebAssembly, a higher rank for an older variant or a 32-bit image, and
 * undefined if the image cannot run here.
 */
export function platformRank(named: Platform, wanted: Platform): number | undefined {
  if (isWasmPlatform(named)) return 0;
  const architecture = named.architecture.toLowerCase();
  const variant = architecture === "armel" ? "v6" : named.variant;
  const offered = { os: named.os, architecture: aliases.get(architecture) ?? architecture, variant };
  if (offered.os.toLowerCase() !== wanted.os) return undefined;
  if (offered.architecture === wanted.architecture) return variantRank(offered, wanted);
  const narrower = narrowerPlatforms.get(wanted.architecture);
  if (narrower?.architecture !== offered.architecture) return undefined;
  const rank = variantRank(offered, narrower);
  return rank === undefined ? undefined : narrowerRank + rank;
}

function variantRank(offered: Platform, wanted: Platform): number | undefined {
  const has = versionOf(offered);
  const wants = versionOf(wanted);
  if (has === undefined || wants === undefined) return offered.variant === wanted.variant ? 0 : undefined;
  // A newer CPU runs code built for an older variant of its architecture.
  const older = wants.major - has.major;
  // Armv9.N includes Armv8.(N+5). Other architectures have no minor versions.
  const newestMinor = wants.minor + older * 5;
  return older < 0 || has.minor > newestMinor ? undefined : older * 10 + newestMinor - has.minor;
}

export function formatPlatform(platform: Platform): string {
  const { os, architecture, variant } = platform;
  const isPlain = variant === undefined || variant === "";
  return isPlain ? `${os}/${architecture}` : `${os}/${architecture}/${variant}`;
}

interface Version {
  readonly major: number;
  readonly minor: number;
}

/** The architecture version assumed for a platform without a variant. 64-bit ARM starts at v8. */
const unstatedVersions: ReadonlyMap<string, number> = new Map([
  ["amd64", 1],
  ["arm64", 8],
  ["arm", 7],
]);

/** Parses a variant such as `v7`, `7` or `v8.2`. */
function versionOf({ variant = "", architecture }: Platform): Version | undefined {
  if (variant === "") return { major: unstatedVersions.get(architecture) ?? 0, minor: 0 };
  const [, major, minor = "0"] = /^v?([0-9]{1,2})(?:\.([0-9]))?$/i.exec(variant) ?? [];
  return major === undefined ? undefined : { major: Number(major), minor: Number(minor) };
}
