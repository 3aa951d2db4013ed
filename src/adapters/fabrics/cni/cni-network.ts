/** A CNI network configuration list, in the format of the files in /etc/cni/net.d (CNI 1.1.0, section 1). */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { errorMessage } from "../../../model/error-message.ts";
import { FabricError } from "../../../ports/fabric.ts";

/**
 * All fields except `type` are plugin-specific. `type` must not be a path, which could escape the plugin
 * directories.
 */
const pluginSchema = v.looseObject({ type: v.pipe(v.string(), v.regex(/^[\w.-]+$/)) });
const versionSchema = v.pipe(v.string(), v.regex(/^\d+\.\d+\.\d+$/));
export const networkSchema = v.object({
  cniVersion: versionSchema,
  name: v.pipe(v.string(), v.regex(/^[a-zA-Z0-9][\w.-]*$/)),
  plugins: v.pipe(v.array(pluginSchema), v.minLength(1)),
});

/** Since CNI 1.1, a file may list additional versions for runtimes that support newer ones. */
const fileSchema = v.object({
  ...networkSchema.entries,
  cniVersions: v.optional(v.array(versionSchema), []),
});
/** The newest CNI version whose ADD and DEL are implemented here. */
const newestSupportedVersion = "1.1.0";
const versionResponseSchema = v.object({ supportedVersions: v.array(v.string()) });
const versionTimeoutMs = 5_000;
const versionBytesMax = 64 * 1024;

export type CniPlugin = v.InferOutput<typeof pluginSchema>;
export type CniNetwork = v.InferOutput<typeof networkSchema>;

/**
 * Directories where distributions and other container runtimes install plugins. `$CNI_PATH` overrides them.
 */
export const pluginDirectories = ["/opt/cni/bin", "/usr/lib/cni", "/usr/libexec/cni"];

/**
 * Reads a configuration list. Throws FabricError `unavailable` if the file is invalid or a plugin in it is
 * not installed.
 */
export function readCniNetwork(path: string, directories: readonly string[]): CniNetwork {
  let file: v.InferOutput<typeof fileSchema>;
  try {
    file = v.parse(fileSchema, JSON.parse(readFileSync(path, "utf8")));
  } catch (error) {
    const place = v.isValiError(error) ? (v.getDotPath(error.issues[0]) ?? "") : "";
    const reason = errorMessage(error);
    throw unusable(
      `${path} is not a valid CNI configuration list: ${place === "" ? "" : `${place}: `}${reason}`,
      error,
    );
  }
  const { cniVersions, ...network } = file;
  for (const { type } of network.plugins) findPlugin(type, directories);
  const known = cniVersions.filter((one) => Bun.semver.order(one, newestSupportedVersion) <= 0);
  if (known.length === 0) return network;
  const supported = [...typesOf(network)].map((type) => versionsOf(type, directories));
  const common = [network.cniVersion, ...known].filter((one) =>
    supported.every((all) => all?.includes(one) ?? true),
  );
  // If no CNI version is common to all plugins, keep the file's `cniVersion`. A plugin that rejects that
  // version lists the supported ones in its error.
  return { ...network, cniVersion: common.toSorted(Bun.semver.order).at(-1) ?? network.cniVersion };
}

/**
 * Returns the plugin types. IPAM plugins are included, because the calling plugin passes its `cniVersion` on
 * to them.
 */
function typesOf({ plugins }: CniNetwork): ReadonlySet<string> {
  const delegates = plugins.flatMap(({ ipam }) => (v.is(pluginSchema, ipam) ? [ipam] : []));
  return new Set([...plugins, ...delegates].map(({ type }) => type));
}

/** Runs the VERSION command. Returns undefined if the plugin gives no valid response. */
function versionsOf(type: string, directories: readonly string[]): readonly string[] | undefined {
  try {
    const { stdout } = Bun.spawnSync([findPlugin(type, directories)], {
      env: { CNI_COMMAND: "VERSION" },
      stdin: Buffer.from(JSON.stringify({ cniVersion: newestSupportedVersion })),
      timeout: versionTimeoutMs,
      killSignal: "SIGKILL",
      maxBuffer: versionBytesMax,
    });
    return v.parse(versionResponseSchema, JSON.parse(stdout.toString())).supportedVersions;
  } catch {
    return undefined;
  }
}

export function findPlugin(type: string, directories: readonly string[]): string {
  const found = directories.map((directory) => join(directory, type)).find((path) => existsSync(path));
  if (found === undefined)
    throw unusable(`the CNI plugin ${type} was not found in ${directories.join(", ")}`, undefined);
  return found;
}

function unusable(detail: string, cause: unknown): FabricError {
  return new FabricError(detail, { code: "unavailable", detail }, { cause });
}
