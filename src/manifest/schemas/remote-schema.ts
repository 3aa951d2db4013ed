/** The field `remote` of a mount, and its rules. No message quotes the options, which may hold a password. */
import * as v from "valibot";
import { isSealed } from "../../model/container/secret-file.ts";
import type { ContainerTemplate } from "../../model/deployment/spec.ts";
import { isLocalVolume, type VolumeMount } from "../../model/deployment/template.ts";
import { withheld } from "../../model/permissions/redaction.ts";
import {
  deviceHostOf,
  remoteOptionsBytesMax,
  serverOf,
  splitOptions,
} from "../../model/storage/remote-volume.ts";
import { closedObject } from "../validation/check.ts";
import { choice, field, textOf, type Written } from "./text-schemas.ts";
import { remoteTypes, type RemoteSource } from "../../model/storage/sources.ts";
import type { Conflict } from "../validation/conflict.ts";

const deviceLengthMax = 1_024;

export const remoteSchema = field(
  v.pipe(
    closedObject({
      type: field(choice(remoteTypes), {
        type: "nfs, nfs4 or cifs",
        meaning: "File system type. `cifs` is SMB.",
        example: "nfs4",
      }),
      device: field(textOf("an export or a share"), {
        type: "string",
        meaning: "`HOST:/PATH` for NFS, or `:/PATH` with `addr=HOST` in the options. `//HOST/SHARE` for SMB.",
        example: "nas:/export/media",
      }),
      options: v.optional(
        field(textOf("mount options, separated by commas"), {
          type: "string",
          meaning:
            "Mount options, separated by commas. The fleet stores them sealed (encrypted), because they may hold a password.",
          example: "nfsvers=4.1",
          absent: "the kernel's defaults",
        }),
      ),
    }),
    v.transform(({ type, device, options = "" }): RemoteSource => ({
      type,
      device,
      ...(options === "" ? {} : { options }),
    })),
  ),
  {
    type: "map",
    meaning:
      "Makes `volume` an NFS export or an SMB share, which the replica's node mounts. The replica can then run on any node. Only operators may set this field.",
    example: '{ type: nfs4, device: "nas:/export/media" }',
    absent: "the volume is on the node",
  },
);

/** Options that are not sealed yet become a placeholder, which `apply` refuses. */
export function writtenRemote({ type, device, options }: RemoteSource): Written {
  return {
    type,
    device,
    ...(options === undefined ? {} : { options: isSealed(options) ? options : withheld }),
  };
}

export function remoteConflicts({ mounts, userNamespace }: ContainerTemplate): readonly Conflict[] {
  return mounts.flatMap((mount, index) => {
    if (mount.kind !== "volume" || mount.remote === undefined) return [];
    const message = userNamespace
      ? "a network volume cannot be combined with userNamespace, because NFS and SMB have no ID-mapped mounts"
      : (mountProblem(mount) ?? sourceProblem(mount.remote));
    return message === undefined ? [] : { path: ["mounts", index], message };
  });
}

function mountProblem({ remote: _remote, ...mount }: VolumeMount): string | undefined {
  if (!isLocalVolume(mount)) return "has remote and another source for its volume: set only one";
  const other = (["cache", "perReplica", "shared"] as const).find((name) => mount[name] === true);
  return (
    other &&
    `has remote and ${other}: all replicas that mount a network volume see the same files; leave ${other} out`
  );
}

export function sourceProblem(source: RemoteSource): string | undefined {
  const { type, device, options = "" } = source;
  if (device.length > deviceLengthMax) return `the device is longer than ${deviceLengthMax} characters`;
  if (deviceHostOf(source) === undefined)
    return `the device must have the form ${type === "cifs" ? "//HOST/SHARE" : "HOST:/PATH or :/PATH"}`;
  if (isSealed(options) || options === withheld) return undefined;
  if (new TextEncoder().encode(options).byteLength > remoteOptionsBytesMax)
    return `the mount options are longer than ${remoteOptionsBytesMax} bytes`;
  if (serverOf(source) === "")
    return "the server is missing: add addr=HOST to the options, or write the device as HOST:/PATH";
  if (splitOptions(options).some((option) => /^cred(entials)?=/.test(option)))
    return "the option credentials is not supported: use the options username and password, which are stored encrypted";
  return undefined;
}
