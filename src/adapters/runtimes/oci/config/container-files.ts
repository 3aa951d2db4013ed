/**
 * Writes the files that are bind-mounted from the host over the image's files. /etc/hosts, /etc/hostname and
 * /etc/resolv.conf are generated, and are writable unless the root is read-only. A user's file or mount at
 * the same path replaces the generated file. Files declared by the user are read-only.
 */
import { chmodSync, chownSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { bytesOfContent } from "../../../../model/container/file-content.ts";
import { readIfExists } from "../../../../linux/files.ts";
import { nodeAsHost, type ExtraHost, type FileSpec } from "../../../../model/deployment/spec.ts";
import type { ContainerSpec } from "../../../../ports/container-runtime.ts";
import { replicaGateway } from "../../../../ports/fabric.ts";
import type { BundlePaths } from "../../monitored/bundle/layout.ts";
import { resolveImageUser, type ImageUser } from "../../monitored/process-config/image-user.ts";
import { badCommand } from "../../monitored/runtime-failure.ts";
import { findInit, initPathOf } from "./init-program.ts";
import type { KernelMounts } from "../mounts/kernel-mounts.ts";
import { isInMachineNetwork, resolverFile } from "./resolv-conf.ts";
import { exitMessagePath } from "../../monitored/bundle/exit-message.ts";
import { isWithin } from "../../../../model/container/tree-path.ts";
import { declaredFilePath } from "../../monitored/bundle/declared-file.ts";

type Owner = Pick<ImageUser, "uid" | "gid">;
const root: Owner = { uid: 0, gid: 0 };

export interface ContainerFile {
  /** Path in the container. */
  readonly path: string;
  /** Path on the host. */
  readonly source: string;
  readonly isReadOnly: boolean;
  /**
   * True for a file that the agent generates, such as /etc/hosts. The file is skipped if a user's mount has a
   * symlink at that path.
   */
  readonly isOwn?: true;
}

export interface FileOwners {
  /** The container's user, who owns declared files by default. */
  readonly user: ImageUser;
  /** The host ID of the container's uid and gid 0. */
  readonly base: number;
}

/** Writes the files into the bundle. Throws RuntimeError if an owner does not exist in the image. */
export function writeContainerFiles(
  paths: BundlePaths,
  spec: ContainerSpec,
  { user, base, mounts }: FileOwners & { readonly mounts: Pick<KernelMounts, "memory"> },
): readonly ContainerFile[] {
  const declared = spec.files ?? [];
  const taken = new Set([
    ...declared.map(({ path }) => path),
    ...(spec.mounts ?? []).map(({ target }) => target),
  ]);
  const files: ContainerFile[] = [];
  const write = (
    source: string,
    { path, mode, ...content }: Pick<FileSpec, "path" | "content" | "binary" | "mode">,
    { owner, ...file }: Pick<ContainerFile, "isReadOnly" | "isOwn"> & { readonly owner: Owner },
  ): void => {
    writeFileSync(source, bytesOfContent(content), { mode: 0o600 });
    chownSync(source, base + owner.uid, base + owner.gid);
    // Set the mode last: the umask applies on creation, and chown clears setuid bits.
    chmodSync(source, mode);
    files.push({ path, source, ...file });
  };
  const system: [string, string][] = [
    ["hosts", hostsFile(spec)],
    ["hostname", `${spec.hostname}\n`],
    ["resolv.conf", resolverFile(readIfExists, spec)],
  ];
  for (const [name, content] of system)
    if (!taken.has(`/etc/${name}`))
      write(
        join(paths.directory, name),
        { path: `/etc/${name}`, content, mode: 0o644 },
        { owner: root, isReadOnly: spec.readOnlyRoot ?? false, isOwn: true },
      );
  const path = spec.exitMessageFile;
  if (path !== undefined && !taken.values().some((one) => isWithin(path, one) || isWithin(one, path)))
    write(exitMessagePath(paths), { path, content: "", mode: 0o666 }, { owner: root, isReadOnly: false });
  if (spec.init === true) files.push({ path: initPathOf(spec), source: findInit(spec.id), isReadOnly: true });
  if (declared.length > 0) mkdirSync(paths.files, { mode: 0o711 });
  if (declared.some(({ secret }) => secret === true)) {
    mkdirSync(paths.secrets, { mode: 0o700 });
    mounts.memory(paths.secrets, "mode=0711");
  }
  for (const [index, file] of declared.entries()) {
    const owner = file.owner === undefined ? user : ownerOf(file.path, file.owner, { paths, id: spec.id });
    write(declaredFilePath(paths, index, file), file, { owner, isReadOnly: true });
  }
  return files;
}

function ownerOf(
  path: string,
  owner: string,
  { paths, id }: { readonly paths: BundlePaths; readonly id: string },
): Owner {
  const found = resolveImageUser(paths.merged, owner);
  if (!found.ok) throw badCommand(id, `invalid owner of the file ${path}: ${found.detail}`);
  return found.user;
}

function hostsLine(host: ExtraHost): string {
  const end = host.indexOf(":");
  const address = host.slice(end + 1);
  return `${address === nodeAsHost ? replicaGateway.ipv4 : address} ${host.slice(0, end)}`;
}

function hostsFile(spec: ContainerSpec): string {
  const { hostname, domain, addresses = ["127.0.1.1"] } = spec;
  // `hostname -f` prints a line's first name, and `hostname -i` prints every address of the host name.
  const own =
    domain === undefined
      ? addresses.map((address) => `${address} ${hostname}`)
      : [`${addresses.find((one) => !one.includes(":")) ?? addresses[0]} ${hostname}.${domain} ${hostname}`];
  // On the host network, use the host's /etc/hosts, which names the machine and its neighbors.
  const machines = isInMachineNetwork(spec) ? readIfExists("/etc/hosts")?.trimEnd() : undefined;
  if (machines !== undefined) {
    const isNamed = machines.split(/\s+/).includes(spec.hostname);
    const missing = isNamed && domain === undefined ? [] : own;
    return [machines, ...missing, ...(spec.extraHosts ?? []).map(hostsLine), ""].join("\n");
  }
  return [
    "127.0.0.1 localhost",
    "::1 localhost ip6-localhost ip6-loopback",
    ...own,
    ...(spec.extraHosts ?? []).map(hostsLine),
    "",
  ].join("\n");
}
