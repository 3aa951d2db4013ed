/** Schemas and flags for a container's mounts and files. */
import * as v from "valibot";
import { exactBytes } from "../../format/bytes.ts";
import { ok } from "../../model/outcome.ts";
import { toldContent } from "../../model/container/secret-file.ts";
import type { FileSpec, Mount } from "../../model/spec.ts";
import { order } from "../canonical.ts";
import { closedObject } from "../check.ts";
import {
  contentLengthMax,
  parseFlag,
  parseMode,
  parseMount,
  parsePath,
  parsePropagation,
  parseStopSignal,
  parseSubpath,
  parseTarget,
  parseUser,
  parseVolumeName,
  tmpfsSource,
} from "../container-values.ts";
import { parseSize } from "../quantity.ts";
import type { Flag, Form } from "../tables/field.ts";
import { field, listOf, parsedText, shortOrLong, textOf, type Written } from "./text-schemas.ts";
import { configName } from "./variable-schema.ts";

const longMount = v.pipe(
  closedObject({
    target: field(parsedText("an absolute path", parsePath), {
      type: "absolute path",
      meaning:
        "The path in the container. A mount may lie inside another mount, which then gets the mount point.",
      example: "/var/lib/data",
    }),
    volume: v.optional(
      field(parsedText("the name of a volume", parseVolumeName), {
        type: "name",
        meaning:
          "A directory that the node keeps under this name for the deployment. The volume outlives replicas and the deployment, and stays on its node until `muster volume rm`.",
        example: "data",
      }),
    ),
    subpath: v.optional(
      field(parsedText("a path inside the volume", parseSubpath), {
        type: "relative path",
        meaning:
          "The directory or file of `volume` that is mounted. A missing one is made as a directory, with owner and mode of the one above it; a link on the way is refused.",
        example: "media/clips",
        absent: "the whole volume",
      }),
    ),
    bind: v.optional(
      field(parsedText("an absolute path", parsePath), {
        type: "absolute path",
        meaning: "A path of the machine itself. The replica runs on a machine that has it.",
        example: "/srv/www",
      }),
    ),
    tmpfs: v.optional(
      field(parsedText("an amount of bytes such as 64Mi", parseSize), {
        type: "amount of bytes",
        meaning:
          "A file system in memory of at most this size, counted towards the container's memory. 0 leaves the limit to the kernel: half of the machine's memory.",
        example: "64Mi",
      }),
    ),
    readOnly: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning: "Makes the mount read-only; not for tmpfs.",
        example: "true",
      }),
      "false",
    ),
    propagation: v.optional(
      field(parsedText("private, slave or shared", parsePropagation), {
        type: "private, slave or shared",
        meaning:
          "For later mounts anywhere below `bind`: with `slave` the container sees the machine's, with `shared` each side sees the other's. Short: `/mnt:/mnt:ro,slave`.",
        example: "slave",
        absent: "private; slave where the agent's own files are inside, as in `/`",
      }),
    ),
    cache: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning:
          "The volume's content may be lost. Otherwise a replica that has written there restarts only on that node, and waits while the node is away.",
        example: "true",
      }),
      "false",
    ),
    perReplica: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning: "Each replica has a volume of its own. Otherwise replicas on one node share it.",
        example: "true",
      }),
      "false",
    ),
    shared: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning:
          "The volume belongs to the namespace: all deployments that mount it as `shared` see the same files, and run on its node.",
        example: "true",
      }),
      "false",
    ),
  }),
  v.rawTransform(({ dataset, addIssue, NEVER }): Mount => {
    const { target, volume, subpath, bind, tmpfs, readOnly, propagation, cache, perReplica, shared } =
      dataset.value;
    const given = Object.entries({ volume, bind, tmpfs }).filter(([, value]) => value !== undefined);
    if (given.length !== 1) {
      const names = given.map(([name]) => name).join(" and ");
      addIssue({
        message:
          names === ""
            ? "says not what to mount: name one of volume, bind and tmpfs"
            : `has ${names}; one is meant`,
      });
      return NEVER;
    }
    if (propagation !== undefined && bind === undefined)
      addIssue({ message: "has propagation, which is said of a path of the machine only" });
    const kinds = Object.entries({ cache, perReplica, shared }).flatMap(([kind, isSo]) => (isSo ? kind : []));
    if (volume !== undefined) {
      if (shared && kinds.length > 1)
        addIssue({ message: `has ${kinds.join(" and ")}: what is shared is one volume, and kept` });
      return {
        ...{ kind: "volume", volume, target, readOnly },
        ...(cache ? { cache } : {}),
        ...(perReplica ? { perReplica } : {}),
        ...(shared ? { shared } : {}),
        ...(subpath === undefined ? {} : { subpath }),
      };
    }
    if (subpath !== undefined) addIssue({ message: "has subpath, which is said of a volume only" });
    if (kinds.length > 0) addIssue({ message: `has ${kinds[0]}, which is said of a volume only` });
    if (bind !== undefined)
      return {
        ...{ kind: "bind", source: bind, target, readOnly },
        ...(propagation === undefined ? {} : { propagation }),
      };
    if (readOnly) addIssue({ message: "is memory that nobody could write to: leave readOnly out" });
    return { kind: "tmpfs", target, sizeBytes: tmpfs ?? 0 };
  }),
);

export const mountsForm: Form<readonly Mount[]> = {
  schema: v.optional(
    listOf("a list of mounts", shortOrLong(parsedText("a mount", parseMount), longMount)),
    [],
  ),
  write: (mounts) => mounts.map(writtenMount),
  // The listed order is irrelevant, because nested mounts are always mounted after their parent.
  canonical: (mounts) => mounts.toSorted((a, b) => order(a.target, b.target)),
};

export const mountFlags: readonly Flag[] = [
  {
    usage: "-v, --volume <mount>",
    help: "VOLUME:TARGET[:ro], or /SOURCE:TARGET[:ro][,slave] of the machine",
    repeats: "items",
    check: parseMount,
    others: { "--mount": "-v SOURCE:TARGET[:ro], or --tmpfs TARGET" },
  },
  {
    usage: "--tmpfs <target>",
    help: "TARGET[:SIZE], memory",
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
      meaning: "The path in the container; directories are made as needed, also in a mount.",
      example: "/etc/app.conf",
    }),
    content: v.optional(
      field(textOf("text", contentLengthMax), {
        type: "text",
        meaning: "The file's content, as UTF-8; 128 Ki characters at most, and 95 KiB of a secret one.",
        example: "listen 8080",
        absent: "required without `from`; a secret file keeps its content",
      }),
    ),
    binary: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning: "`content` is in base64, and the file gets the decoded bytes.",
        example: "true",
      }),
      "false",
    ),
    from: v.optional(
      field(configName, {
        type: "name",
        meaning:
          "The config or secret of the namespace that is the file's content. A new version of it replaces the replicas.",
        example: "db-password",
      }),
    ),
    reload: v.optional(
      field(parsedText("a signal", parseStopSignal), {
        type: "signal",
        meaning:
          "With `from`: a new version is written into the file and the container gets this signal. No replica is replaced.",
        example: "SIGHUP",
      }),
    ),
    mode: v.optional(
      field(parsedText("a mode in octal", parseMode), {
        type: "octal number",
        meaning: "The file's permission bits.",
        example: '"0600"',
      }),
      "0644",
    ),
    owner: v.optional(
      field(parsedText("a user", parseUser), {
        type: "USER[:GROUP]",
        meaning: "The file's owner: names from the image, or numeric ids.",
        example: "postgres",
        absent: "the container's user",
      }),
    ),
    secret: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning:
          "Hides the content, such as a password: the fleet keeps it sealed, `inspect` shows it sealed, and the machine holds it in memory only.",
        example: "true",
      }),
      "false",
    ),
  }),
  v.transform(({ path, content, binary, mode, owner, secret, from, reload }): FileSpec => ({
    path,
    ...(content === undefined ? {} : { content }),
    ...(binary ? { binary } : {}),
    mode,
    ...(owner === undefined ? {} : { owner }),
    ...(secret ? { secret } : {}),
    ...(from === undefined ? {} : { from }),
    ...(reload === undefined ? {} : { reload }),
  })),
);

export const filesForm: Form<readonly FileSpec[]> = {
  schema: v.optional(listOf("a list of files", fileSchema), []),
  write: (files) =>
    files.map((file) => ({
      path: file.path,
      content: toldContent(file),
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
  if (mount.kind === "tmpfs") return { target, tmpfs: exactBytes(mount.sizeBytes) };
  const readOnly = `${mount.readOnly}`;
  if (mount.kind === "bind")
    return {
      ...{ target, bind: mount.source, readOnly },
      ...(mount.propagation === undefined ? {} : { propagation: mount.propagation }),
    };
  return {
    ...{ target, volume: mount.volume, readOnly },
    ...(mount.subpath === undefined ? {} : { subpath: mount.subpath }),
    ...(mount.cache === true ? { cache: "true" } : {}),
    ...(mount.perReplica === true ? { perReplica: "true" } : {}),
    ...(mount.shared === true ? { shared: "true" } : {}),
  };
}
