/** Schemas and flags for a container's mounts and files. */
import * as v from "valibot";
import { exactBytes } from "../../format/bytes.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { visibleContent } from "../../model/container/secret-file.ts";
import { bindTypes, type FileSpec, type Mount } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { order } from "../canonical.ts";
import { closedObject } from "../validation/check.ts";
import {
  contentLengthMax,
  parseFlag,
  parseMode,
  parseMount,
  parsePath,
  parsePropagation,
  parseReload,
  parseSubpath,
  parseTarget,
  parseUser,
  parseVolumeName,
  tmpfsSource,
} from "../values/container.ts";
import { parseSize } from "../values/quantity.ts";
import type { Flag, Form } from "../tables/field.ts";
import { field, listOf, parsedText, shortOrLong, textOf, type Written } from "./text-schemas.ts";
import { configName } from "./variable-schema.ts";
import { remoteSchema, writtenRemote } from "./remote-schema.ts";
import { canonicalCsiSource, csiSourceSchema, writtenCsiSource } from "./csi-schema.ts";
import { volumeOwnerPattern, volumeOwnerRule } from "../../model/storage/guest-volume.ts";
import { snapshotIdPattern } from "../../model/storage/snapshot.ts";
import { snapshotMount } from "../../model/storage/snapshot-mount.ts";

function parseVolumeOwner(text: string): Outcome<string, string> {
  return volumeOwnerPattern.test(text)
    ? ok(text.replace(/\/0$/, ""))
    : refused(`expected ${volumeOwnerRule}`);
}

function parseSnapshotId(text: string): Outcome<string, string> {
  return snapshotIdPattern.test(text)
    ? ok(text)
    : refused(
        "is not the ID of a snapshot: use the 16 hexadecimal digits from muster volume ls --snapshots --json",
      );
}

function parseGroupId(text: string): Outcome<number, string> {
  return /^\d+$/.test(text) && Number(text) < 2 ** 31
    ? ok(Number(text))
    : refused("expected a numeric group ID below 2147483648");
}

function oneOf<const Word extends string>(...words: readonly Word[]) {
  return parsedText(words.join(" or "), (text): Outcome<Word, string> => {
    const word = words.find((one) => one === text);
    return word === undefined ? refused(`expected ${words.join(" or ")}`) : ok(word);
  });
}

const longMount = v.pipe(
  closedObject({
    target: field(parsedText("an absolute path", parsePath), {
      type: "absolute path",
      meaning:
        "Mount path in the container. Mounts can be nested; the mount point is then created in the outer mount.",
      example: "/var/lib/data",
    }),
    volume: v.optional(
      field(parsedText("the name of a volume", parseVolumeName), {
        type: "name",
        meaning:
          "Name of a volume: a directory that the node keeps for the deployment. The volume outlives the replicas and the deployment, and remains on its node until you run `muster volume rm`.",
        example: "data",
      }),
    ),
    from: v.optional(
      field(parsedText("the name of a deployment", parseVolumeOwner), {
        type: "NAME[/REPLICA]",
        meaning:
          "For a job: the deployment in the same namespace that owns `volume`, and that has `copies: 2`. The job runs on the node of that replica, and is killed when the replica stops or moves.",
        example: "db",
      }),
    ),
    subpath: v.optional(
      field(parsedText("a path inside the volume", parseSubpath), {
        type: "relative path",
        meaning:
          "Directory or file within `volume`, `scratch`, `configSet` or `bind` to mount. If it does not exist, it is created as a directory with the owner and mode of its parent. The path must not contain symbolic links.",
        example: "media/clips",
        absent: "the whole volume",
      }),
    ),
    remote: v.optional(remoteSchema),
    csi: v.optional(
      field(csiSourceSchema, {
        type: "map",
        meaning:
          "Keeps `volume` in a storage system, from which a CSI driver mounts it on the replica's node.",
        example: "{driver: disks, size: 20Gi}",
      }),
    ),
    snapshot: v.optional(
      field(parsedText("the ID of a snapshot", parseSnapshotId), {
        type: "ID",
        meaning:
          "For an operator's job: a snapshot of the same namespace, with one directory for each volume. Use `place` to run the job on the snapshot's node. Needs `readOnly`, except during the snapshot's import. Device files and setuid bits have no effect. Not available with `runtime: docker`.",
        example: "3f9c1a7be2d04c58",
      }),
    ),
    bind: v.optional(
      field(parsedText("an absolute path", parsePath), {
        type: "absolute path",
        meaning:
          "Host path to bind-mount. The replica is scheduled on a node where the path exists, and stays there if it can write data to it.",
        example: "/srv/www",
      }),
    ),
    create: v.optional(
      field(oneOf("directory", "file"), {
        type: "directory or file",
        meaning:
          "Creates `bind` if it is missing, so the replica can run on any node. A file's directory must exist.",
        example: "directory",
      }),
    ),
    bindType: v.optional(
      field(oneOf(...bindTypes), {
        type: "directory, file, socket, char-device or block-device",
        meaning: "The type of file that `bind` must be. Otherwise the container does not start.",
        example: "socket",
        absent: "any type",
      }),
    ),
    group: v.optional(
      field(parsedText("a group ID", parseGroupId), {
        type: "number",
        meaning:
          "Group that gets all files of a writable mount, with read and write access, when a replica starts (Kubernetes: fsGroup). Add the group to the container's `groups` too.",
        example: "1001",
      }),
    ),
    groupChange: v.optional(
      field(oneOf("always", "on-root-mismatch"), {
        type: "always or on-root-mismatch",
        meaning:
          "With `on-root-mismatch`, `group` changes no file if the top directory is already right, which saves time on a large volume.",
        example: "on-root-mismatch",
        absent: "always",
      }),
    ),
    tmpfs: v.optional(
      field(parsedText("an amount of bytes such as 64Mi", parseSize), {
        type: "amount of bytes",
        meaning:
          "Size limit of an in-memory file system. Its contents count towards the container's memory. 0 uses the kernel's default, which is half of the host's memory.",
        example: "64Mi",
      }),
    ),
    exec: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning: "Allows the execution of files in `tmpfs`.",
        example: "true",
      }),
      "false",
    ),
    scratch: v.optional(
      field(parsedText("the name of a scratch directory", parseVolumeName), {
        type: "name",
        meaning:
          "Name of a scratch directory, which starts empty with mode 0777. A replica's containers and init containers share it. It survives container restarts, and is removed when the replica is stopped, replaced or moved.",
        example: "work",
      }),
    ),
    configSet: v.optional(
      field(configName, {
        type: "name",
        meaning:
          "The entry of `configSets` to mount as a read-only directory, whose files change together while the container runs. With `subpath`, the content changes only when the container starts. The files belong to root and `group`.",
        example: "settings",
      }),
    ),
    memory: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning:
          "Keeps `scratch` in memory. Each file counts towards the memory of the container that wrote it.",
        example: "true",
      }),
      "false",
    ),
    size: v.optional(
      field(parsedText("an amount of bytes such as 64Mi", parseSize), {
        type: "amount of bytes",
        meaning:
          "Size limit of `scratch`. In memory, a write beyond the limit fails. On disk, a replica that exceeds the limit is replaced.",
        example: "64Mi",
        absent: "on disk, no limit; in memory, the replica's memory limit",
      }),
    ),
    readOnly: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning: "Makes the mount read-only. Not allowed for tmpfs.",
        example: "true",
      }),
      "false",
    ),
    propagation: v.optional(
      field(parsedText("private, slave or shared", parsePropagation), {
        type: "private, slave or shared",
        meaning:
          "Mount propagation for mounts created later under `bind`. With `slave`, the container sees new host mounts. With `shared`, mounts propagate in both directions. Short form: `/mnt:/mnt:ro,slave`.",
        example: "slave",
        absent: "private; slave if the path contains the agent's files, as `/` does",
      }),
    ),
    cache: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning:
          "Marks the volume's data as disposable. If false, a replica that has written to the volume restarts only on that node, and waits while the node is down.",
        example: "true",
      }),
      "false",
    ),
    bare: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning:
          "Gives an empty volume mode 0777, so that every user can write to it. If false, an empty volume gets the files, owner and mode that the image has at `target`.",
        example: "true",
      }),
      "false",
    ),
    perReplica: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning:
          "Gives each replica its own volume. Several replicas need `perReplica`, `shared` or `cache` on a writable local volume.",
        example: "true",
      }),
      "false",
    ),
    shared: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning:
          "Shares the volume within the namespace. All deployments that mount it as `shared` see the same files and run on the volume's node. A volume document with `copies: 2` replicates the volume. With `bind`, declares that all machines mount the same storage at that path, so the replica may change machines.",
        example: "true",
      }),
      "false",
    ),
  }),
  v.rawTransform(({ dataset, addIssue, NEVER }): Mount => {
    const { target, volume, subpath, bind, tmpfs, readOnly, propagation, cache, perReplica, shared } =
      dataset.value;
    const { remote, from, bare, scratch, memory, size, snapshot } = dataset.value;
    const { configSet, exec } = dataset.value;
    if (exec && tmpfs === undefined) addIssue({ message: "has exec, which applies only to tmpfs mounts" });
    if (remote !== undefined && volume === undefined) {
      addIssue({ message: "has remote, which applies only to volumes: set volume to a name" });
      return NEVER;
    }
    const given = Object.entries({ volume, scratch, bind, tmpfs, snapshot, configSet }).filter(
      ([, value]) => value !== undefined,
    );
    if (given.length !== 1) {
      const names = given.map(([name]) => name).join(" and ");
      addIssue({
        message:
          names === ""
            ? "has no source: set one of volume, scratch, bind and tmpfs"
            : `has ${names}: set only one`,
      });
      return NEVER;
    }
    const { csi, create, bindType, group, groupChange } = dataset.value;
    const ownership = omitUndefined({
      group,
      groupChange: groupChange === "always" ? undefined : groupChange,
    });
    if (group === undefined ? groupChange !== undefined : (tmpfs ?? snapshot) !== undefined)
      addIssue({ message: "cannot change its group: set group, on a volume, scratch or bind mount" });
    for (const name of bind === undefined
      ? Object.keys(omitUndefined({ propagation, create, bindType }))
      : [])
      addIssue({ message: `has ${name}, which applies only to bind mounts` });
    if (scratch === undefined && (memory || size !== undefined))
      addIssue({ message: `has ${memory ? "memory" : "size"}, which applies only to scratch mounts` });
    const kinds = Object.entries({ cache, perReplica, shared }).flatMap(([kind, isSo]) => (isSo ? kind : []));
    if (volume !== undefined) {
      if (shared && kinds.length > 1)
        addIssue({ message: `has ${kinds.join(" and ")}: a shared volume cannot be a cache or per-replica` });
      return {
        kind: "volume",
        volume,
        target,
        readOnly,
        ...omitUndefined({ csi }),
        ...(cache ? { cache } : {}),
        ...(perReplica ? { perReplica } : {}),
        ...(shared ? { shared } : {}),
        ...(bare ? { bare } : {}),
        ...omitUndefined({ from, remote, subpath }),
        ...ownership,
      };
    }
    for (const name of Object.keys(
      omitUndefined({
        subpath: (scratch ?? bind ?? configSet) === undefined ? subpath : undefined,
        from,
        csi,
        bare: bare || undefined,
      }),
    ))
      addIssue({ message: `has ${name}, which applies only to volumes` });
    const [kind] = kinds.filter((one) => one !== "shared" || bind === undefined);
    if (kind !== undefined) addIssue({ message: `has ${kind}, which applies only to volumes` });
    if (snapshot !== undefined) return snapshotMount(snapshot, target, readOnly);
    if (configSet !== undefined)
      return { kind: "configSet", name: configSet, target, ...omitUndefined({ subpath, group }) };
    if (scratch !== undefined)
      return {
        kind: "scratch",
        name: scratch,
        target,
        readOnly,
        ...omitUndefined({ subpath, memory: memory || undefined, sizeBytes: size }),
        ...ownership,
      };
    if (bind !== undefined)
      return {
        kind: "bind",
        source: bind,
        target,
        readOnly,
        ...omitUndefined({ propagation, subpath, create, bindType, shared: shared || undefined }),
        ...ownership,
      };
    if (readOnly) addIssue({ message: "is a tmpfs, which cannot be read-only: leave readOnly out" });
    return { kind: "tmpfs", target, sizeBytes: tmpfs ?? 0, ...(exec ? { exec } : {}) };
  }),
);

export const mountsForm: Form<readonly Mount[]> = {
  schema: v.optional(
    listOf("a list of mounts", shortOrLong(parsedText("a mount", parseMount), longMount)),
    [],
  ),
  write: (mounts) => mounts.map(writtenMount),
  // Sort by target. The listed order is irrelevant, because a nested mount is always mounted after its
  // parent.
  canonical: (mounts) => mounts.map(canonicalMount).toSorted((a, b) => order(a.target, b.target)),
};

function canonicalMount(mount: Mount): Mount {
  if (mount.kind === "scratch" && mount.sizeBytes === 0) {
    const { sizeBytes: _sizeBytes, ...unlimited } = mount;
    return unlimited;
  }
  return mount.kind === "volume" && mount.csi !== undefined
    ? { ...mount, csi: canonicalCsiSource(mount.csi) }
    : mount;
}

export const mountFlags: readonly Flag[] = [
  {
    usage: "-v, --volume <mount>",
    help: "VOLUME:TARGET[:ro], or /SOURCE:TARGET[:ro][,slave] for a host path",
    repeats: "items",
    check: parseMount,
    others: { "--mount": "-v SOURCE:TARGET[:ro], or --tmpfs TARGET" },
  },
  {
    usage: "--tmpfs <target>",
    help: "mount a tmpfs at TARGET[:SIZE]",
    repeats: "items",
    translate: (text) => {
      const mount = parseMount(`${tmpfsSource}:${text}`);
      return mount.ok ? ok(writtenMount(mount.value)) : mount;
    },
  },
];

const fileSchema = v.pipe(
  closedObject({
    path: field(parsedText("an absolute path", parseTarget), {
      type: "absolute path",
      meaning:
        "Path of the file in the container. Parent directories are created as needed, including inside mounts.",
      example: "/etc/app.conf",
    }),
    content: v.optional(
      field(textOf("text", contentLengthMax), {
        type: "string",
        meaning: "Content of the file, in UTF-8. Limited to 128 Ki characters, or 95 KiB for a secret file.",
        example: "listen 8080",
        absent: "required unless `from` is set; a secret file keeps its current content",
      }),
    ),
    binary: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning: "Indicates that `content` is base64-encoded. The file contains the decoded bytes.",
        example: "true",
      }),
      "false",
    ),
    from: v.optional(
      field(configName, {
        type: "name",
        meaning:
          "Name of an entry of `configs`, or of a config or secret in the same namespace, that provides the content. A new version of it replaces the replicas.",
        example: "db-password",
      }),
    ),
    reload: v.optional(
      field(parsedText("a signal", parseReload), {
        type: "signal, or none",
        meaning:
          "Signal to send when the config or secret in `from` changes, or `none` for no signal. The file is updated in place, and the replicas are not replaced.",
        example: "SIGHUP",
      }),
    ),
    mode: v.optional(
      field(parsedText("a mode in octal", parseMode), {
        type: "octal number",
        meaning: "Permission bits of the file.",
        example: '"0600"',
      }),
      "0644",
    ),
    owner: v.optional(
      field(parsedText("a user", parseUser), {
        type: "USER[:GROUP]",
        meaning: "Owner of the file, given as names from the image or as numeric IDs.",
        example: "postgres",
        absent: "the container's user",
      }),
    ),
    secret: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning:
          "Marks the content as secret. The fleet stores it sealed (encrypted), `inspect` shows only the sealed form, and the node keeps the plain text only in memory.",
        example: "true",
      }),
      "false",
    ),
  }),
  v.transform(({ path, content, binary, mode, owner, secret, from, reload }): FileSpec => ({
    path,
    ...omitUndefined({ content }),
    ...(binary ? { binary } : {}),
    mode,
    ...omitUndefined({ owner }),
    ...(secret ? { secret } : {}),
    ...omitUndefined({ from, reload }),
  })),
);

export const filesForm: Form<readonly FileSpec[]> = {
  schema: v.optional(listOf("a list of files", fileSchema), []),
  write: (files) =>
    files.map((file) => ({
      path: file.path,
      content: visibleContent(file),
      binary: file.binary === true ? "true" : undefined,
      from: file.from,
      reload: file.reload,
      mode: writtenMode(file.mode),
      owner: file.owner,
      secret: file.secret === true ? "true" : undefined,
    })),
  canonical: (files) => files.toSorted((a, b) => order(a.path, b.path)),
};

export function writtenMode(mode: number): string {
  return mode.toString(8).padStart(4, "0");
}

export function writtenMount(mount: Mount): { readonly [key: string]: Written } {
  const { target } = mount;
  if (mount.kind === "tmpfs")
    return { target, tmpfs: exactBytes(mount.sizeBytes), ...(mount.exec && { exec: "true" }) };
  if (mount.kind === "configSet")
    return {
      target,
      configSet: mount.name,
      ...omitUndefined({ subpath: mount.subpath, group: mount.group?.toString() }),
    };
  const readOnly = `${mount.readOnly}`;
  const ownership = omitUndefined({ group: mount.group?.toString(), groupChange: mount.groupChange });
  if (mount.kind === "scratch") {
    const { name, subpath, memory, sizeBytes } = mount;
    const size = sizeBytes === undefined ? undefined : exactBytes(sizeBytes);
    return {
      target,
      scratch: name,
      readOnly,
      ...omitUndefined({ subpath, memory: memory && "true", size }),
      ...ownership,
    };
  }
  if (mount.kind === "bind")
    return {
      target,
      bind: mount.source,
      readOnly,
      ...omitUndefined({
        propagation: mount.propagation,
        subpath: mount.subpath,
        create: mount.create,
        bindType: mount.bindType,
        shared: mount.shared && "true",
      }),
      ...ownership,
    };
  if (mount.snapshot !== undefined) return { target, snapshot: mount.snapshot, readOnly };
  return {
    target,
    volume: mount.volume,
    readOnly,
    ...omitUndefined({ from: mount.from, subpath: mount.subpath }),
    ...(mount.remote === undefined ? {} : { remote: writtenRemote(mount.remote) }),
    ...omitUndefined({ csi: mount.csi && writtenCsiSource(mount.csi) }),
    ...(mount.cache === true ? { cache: "true" } : {}),
    ...(mount.perReplica === true ? { perReplica: "true" } : {}),
    ...(mount.shared === true ? { shared: "true" } : {}),
    ...(mount.bare === true ? { bare: "true" } : {}),
    ...ownership,
  };
}
