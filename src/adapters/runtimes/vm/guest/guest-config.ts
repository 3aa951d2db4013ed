/** The translation of a container's OCI configuration from host paths to a guest's. */
import { dirname, relative } from "node:path";
import * as v from "valibot";
import type { BundlePaths } from "../../monitored/bundle/layout.ts";
import { configText } from "../../oci/config/serialize.ts";
import type { Share } from "../host/virtiofs.ts";

export interface GuestConfig {
  /** The config.json for crun in the guest. */
  readonly text: string;
  /** The host paths of the generated and declared files, which are copied into the guest's memory. */
  readonly files: readonly string[];
  readonly shares: readonly Share[];
  readonly sysctls: Readonly<Record<string, string>>;
}

/** The parent of the program's cgroup in the guest. The parent keeps its counters after the exit. */
export const guestCgroup = "/replica";
export const guestInitProgram = "/s/init";

const configSchema = v.looseObject({
  root: v.looseObject({}),
  process: v.looseObject({ terminal: v.boolean() }),
  mounts: v.array(v.looseObject({ type: v.string(), source: v.string(), options: v.array(v.string()) })),
  linux: v.looseObject({ sysctl: v.record(v.string(), v.string()), resources: v.looseObject({}) }),
});

/** Returns the guest's path for a file of the bundle directory. */
export function guestFilePath({ directory }: BundlePaths, source: string): string {
  return `/s/${relative(directory, source).replace("/", "-")}`;
}

/** `initProgram` is the host path of the program for `init: true`. */
export function guestConfig(hostConfig: string, paths: BundlePaths, initProgram?: string): GuestConfig {
  const config = v.parse(configSchema, JSON.parse(hostConfig));
  const files: string[] = [];
  const shares: Share[] = [];
  const guestPath = (source: string, isReadOnly: boolean): string => {
    if (source === initProgram) return guestInitProgram;
    if (![paths.directory, paths.files, paths.secrets].includes(dirname(source)))
      return `/v/${shares.push({ source, isReadOnly }) - 1}`;
    files.push(source);
    return guestFilePath(paths, source);
  };
  const { sysctl: sysctls, ...linux } = config.linux;
  const text = configText({
    ...config,
    hostname: undefined,
    root: { ...config.root, path: "/root" },
    process: {
      ...config.process,
      ...(config.process.terminal ? { consoleSize: { height: 24, width: 80 } } : {}),
    },
    mounts: config.mounts.map((mount) =>
      mount.type === "bind"
        ? { ...mount, source: guestPath(mount.source, mount.options.includes("ro")) }
        : mount,
    ),
    linux: {
      ...linux,
      cgroupsPath: `${guestCgroup}/program`,
      namespaces: ["pid", "mount", "cgroup"].map((type) => ({ type })),
      // The host limits the CPU time of the whole VM.
      resources: { ...linux.resources, cpu: undefined },
      // The filter would protect only the replica's own kernel, and doubles crun's CPU time.
      seccomp: undefined,
    },
  });
  return { text, files, shares, sysctls };
}
