/** Resolves and checks the host path of a bind mount. */
import { posix } from "node:path";
import { describe } from "../../validation/check.ts";
import type { ComposeHost, FileStat } from "../files/compose-host.ts";
import type { Report } from "../files/report.ts";
import type { Tree } from "../files/tree.ts";
import type { ServiceContext } from "../services/service-context.ts";
import { embeddedBytesMax, embeddedFiles } from "./embedded-files.ts";
import type { InlineFile } from "./inline-files.ts";

export function isDockerSocket(path: string): boolean {
  return path.endsWith("/docker.sock");
}

/** Returns whether a missing path is probably meant to be a file. */
export function looksLikeFile(path: string): boolean {
  return /[^/]\.(?!d$)[a-z]\w{1,9}$/i.test(path) || /\/(\.env|\.ht\w+|[A-Z]\w+file)$/.test(path);
}

export function boundPath(
  source: string,
  { mustExist, brought }: { readonly mustExist: boolean; readonly brought: InlineFile | undefined },
  from: Tree,
  { composeHost: host, report, missing }: ServiceContext,
): string {
  const path = absolutePath(source, from, host);
  if (/^[a-z]:|\\/i.test(source))
    report.refuse(
      from.at,
      `${describe(source)} is a Windows path: use a path on the node that runs the service`,
    );
  // Docker would treat `~name` as a directory inside the current user's home.
  if (/^~[^/]/.test(source))
    report.refuse(
      from.at,
      `${describe(source)} refers to another user's home, which only a shell expands: write the full path`,
    );
  if (isDockerSocket(path))
    report.note(from.at, "the Docker socket shows only Docker's containers, not Muster's");
  if (host.isOutside === true) {
    checkFromOutside({ source, brought, stat: host.stat(path) }, from, report);
    return path;
  }
  const exists = host.stat(path) !== undefined;
  if (isDockerSocket(path)) checkSocket(exists, from, report);
  else if (!exists && mustExist !== true) {
    missing.set(path, brought === undefined ? { path } : { path, file: brought });
    if (brought === undefined && looksLikeFile(path))
      report.note(
        from.at,
        `${describe(source)} does not exist and will be created as a directory; create it first if it should be a file`,
      );
  }
  // Warn only about paths in the project or the home directory. Other nodes probably lack those, while system
  // paths exist on every node.
  if (isRelative(source) || source.startsWith("~")) {
    const canEmbed =
      isRelative(source) && embeddedFiles({ source: path, target: "/" }, embeddedBytesMax, host);
    report.remark(
      from.at,
      `this local path is bind-mounted, so the service runs only on a node that has it${canEmbed ? "; with :ro its text files are embedded in the spec, and it can run anywhere" : ""}`,
      /^mounts/,
    );
  }
  return path;
}

function checkFromOutside(
  {
    source,
    brought,
    stat,
  }: {
    readonly source: string;
    readonly brought: InlineFile | undefined;
    readonly stat: FileStat | undefined;
  },
  from: Tree,
  report: Report,
): void {
  const alternatives = "use a path in the project folder, a volume, or an absolute path on the node";
  if (isRelative(source) && (brought !== undefined || stat?.isFile === true))
    report.refuse(
      from.at,
      `${describe(source)} cannot be embedded in the spec, because it is binary, too large, unreadable, or empty and without :ro: put the file into a folder and mount that, or use an absolute path on the node`,
    );
  else if (isRelative(source) && stat === undefined && looksLikeFile(source))
    report.refuse(
      from.at,
      `${describe(source)} does not exist: create the file, or end the path with / if it is a folder`,
    );
  else if (brought !== undefined)
    report.refuse(
      from.at,
      `${describe(source)} cannot be created on a node from this computer: ${alternatives}`,
    );
  else if (!source.startsWith("/"))
    report.refuse(
      from.at,
      `${describe(source)} is on this computer, and the service runs on another: ${alternatives}`,
    );
  else
    report.remark(
      from.at,
      `${describe(source)} is not created from this computer: the service runs on a node that has it`,
      /^mounts/,
    );
}

/**
 * Allows a mount of the Docker socket if the socket exists, so that tools that manage Docker's own containers
 * keep working.
 */
function checkSocket(exists: boolean, from: Tree, report: Report): void {
  if (!exists)
    report.refuse(
      from.at,
      "this machine has no Docker socket, and Muster does not provide one: remove the mount if the service works without it",
    );
}

/** Returns whether the path is relative to the Compose file. */
export function isRelative(source: string): boolean {
  return !/^[/~]/.test(source);
}

export function absolutePath(source: string, from: Tree, { env }: ComposeHost): string {
  return posix.resolve(from.at.source.folder, source.replace(/^~(?=\/|$)/, env["HOME"] ?? "/root"));
}
