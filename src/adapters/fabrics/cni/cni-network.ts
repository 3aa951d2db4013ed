/** A list of plugins as container programs share them below /etc/cni/net.d (CNI 1.1.0, section 1). */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { errorMessage } from "../../../model/error-message.ts";
import { FabricError } from "../../../ports/fabric.ts";

/** Everything but the type is the plugin's own. A path would lead out of the directories of plugins. */
const pluginSchema = v.looseObject({ type: v.pipe(v.string(), v.regex(/^[\w.-]+$/)) });
const versionSchema = v.pipe(v.string(), v.regex(/^\d+\.\d+\.\d+$/));
export const networkSchema = v.object({
  cniVersion: versionSchema,
  name: v.pipe(v.string(), v.regex(/^[a-zA-Z0-9][\w.-]*$/)),
  plugins: v.pipe(v.array(pluginSchema), v.minLength(1)),
});

/** Since 1.1 a file may name more versions, for programs that know newer ones. */
const fileSchema = v.object({
  ...networkSchema.entries,
  cniVersions: v.optional(v.array(versionSchema), []),
});
/** The newest whose ADD and DEL are known here. */
const versionKnown = "1.1.0";
const versionAnswerSchema = v.object({ supportedVersions: v.array(v.string()) });
const versionTimeoutMs = 5_000;
const versionBytesMax = 64 * 1024;

export type CniPlugin = v.InferOutput<typeof pluginSchema>;
export type CniNetwork = v.InferOutput<typeof networkSchema>;

/** Where distributions and other container programs keep plugins; `$CNI_PATH` comes in its place. */
export const pluginDirectories = ["/opt/cni/bin", "/usr/lib/cni", "/usr/libexec/cni"];

/** Throws FabricError `unavailable` when it cannot be used: the file, or a plugin that it names. */
export function readCniNetwork(path: string, directories: readonly string[]): CniNetwork {
  let file: v.InferOutput<typeof fileSchema>;
  try {
    file = v.parse(fileSchema, JSON.parse(readFileSync(path, "utf8")));
  } catch (error) {
    const place = v.isValiError(error) ? (v.getDotPath(error.issues[0]) ?? "") : "";
    const reason = errorMessage(error);
    throw unusable(`${path} is no list of CNI plugins: ${place === "" ? "" : `${place}: `}${reason}`, error);
  }
  const { cniVersions, ...network } = file;
  for (const { type } of network.plugins) findPlugin(type, directories);
  const known = cniVersions.filter((one) => Bun.semver.order(one, versionKnown) <= 0);
  if (known.length === 0) return network;
  const supported = [...typesOf(network)].map((type) => versionsOf(type, directories));
  const common = [network.cniVersion, ...known].filter((one) =>
    supported.every((all) => all?.includes(one) ?? true),
  );
  // Without a common one, the plugin that refuses says which it knows.
  return { ...network, cniVersion: common.toSorted(Bun.semver.order).at(-1) ?? network.cniVersion };
}

/** Those that hand out addresses are given the same version by the plugins that call them. */
function typesOf({ plugins }: CniNetwork): ReadonlySet<string> {
  const delegates = plugins.flatMap(({ ipam }) => (v.is(pluginSchema, ipam) ? [ipam] : []));
  return new Set([...plugins, ...delegates].map(({ type }) => type));
}

/** By the command VERSION; undefined when the plugin does not tell. */
function versionsOf(type: string, directories: readonly string[]): readonly string[] | undefined {
  try {
    const { stdout } = Bun.spawnSync([findPlugin(type, directories)], {
      env: { CNI_COMMAND: "VERSION" },
      stdin: Buffer.from(JSON.stringify({ cniVersion: versionKnown })),
      timeout: versionTimeoutMs,
      killSignal: "SIGKILL",
      maxBuffer: versionBytesMax,
    });
    return v.parse(versionAnswerSchema, JSON.parse(stdout.toString())).supportedVersions;
  } catch {
    return undefined;
  }
}

export function findPlugin(type: string, directories: readonly string[]): string {
  const found = directories.map((directory) => join(directory, type)).find((path) => existsSync(path));
  if (found === undefined)
    throw unusable(`the CNI plugin ${type} is in none of ${directories.join(", ")}`, undefined);
  return found;
}

function unusable(detail: string, cause: unknown): FabricError {
  return new FabricError(detail, { code: "unavailable", detail }, { cause });
}
