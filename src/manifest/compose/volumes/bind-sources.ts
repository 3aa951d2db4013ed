/** Resolves and checks the host path of a bind mount. */
import { posix } from "node:path";
import { describe } from "../../validation/check.ts";
import type { ComposeHost } from "../files/compose-host.ts";
import type { Report } from "../files/report.ts";
import type { Tree } from "../files/tree.ts";
import type { ServiceContext } from "../services/service-context.ts";
import { embeddedFiles } from "./embedded-files.ts";
import type { MountParts } from "./mount-parts.ts";

export function isDockerSocket(path: string): boolean {
  return path.endsWith("/docker.sock");
}

const configExtension = /[^/]\.(conf|cfg|cnf|ini|json|ya?ml|toml|xml|properties|env|pem|key|crt|sql|txt)$/i;
/** Folders have such names too, as in `wiki.js` or `acme.sh`. */
const codeOrDataExtension = /[^/]\.(sh|js|ts|py|php|rb|html|config|db|sqlite3?|log)$/i;
/** Excludes `conf.d`, and the folder of a site such as `example.org`. */
const anyExtension = /[^/]\.(?!(com|org|net|io)$)[a-z]\w{1,9}$/i;
const fileName = /\/(\.env|\.ht\w+|[A-Z]\w+file)$/;

/** Returns whether a missing source is probably meant to be a file. */
export function looksLikeFile({ source, target }: Pick<MountParts, "source" | "target">): boolean {
  if (source.endsWith("/")) return false;
  return (
    [source, target].some((path) => configExtension.test(path) || fileName.test(path)) ||
    codeOrDataExtension.test(source) ||
    (anyExtension.test(source) && anyExtension.test(target))
  );
}

export function boundPath(parts: MountParts, from: Tree, context: ServiceContext): string {
  const { source, mustExist, brought } = parts;
  const { composeHost: host, report, missing } = context;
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
    checkFromOutside(parts, path, from, context);
    return path;
  }
  const exists = host.stat(path) !== undefined;
  if (isDockerSocket(path)) checkSocket(exists, from, report);
  else if (!exists && mustExist !== true) {
    missing.set(path, brought === undefined ? { path } : { path, file: brought });
    if (brought === undefined && looksLikeFile(parts))
      report.note(
        from.at,
        `${describe(source)} does not exist and will be created as a directory; create it first if it should be a file`,
      );
  }
  // Warn only about paths in the project or the home directory. Other nodes probably lack those, while system
  // paths exist on every node.
  if (isRelative(source) || source.startsWith("~")) {
    const canEmbed = isRelative(source) && embeddedFiles({ source: path, target: "/" }, host);
    report.remark(
      from.at,
      `this local path is bind-mounted, so the service runs only on a node that has it${canEmbed ? "; with :ro its text files are embedded in the spec, and it can run anywhere" : ""}`,
      /^mounts/,
    );
  }
  return path;
}

function checkFromOutside(parts: MountParts, path: string, from: Tree, context: ServiceContext): void {
  const { source, brought, isReadOnly } = parts;
  const { composeHost: host, project, report } = context;
  const stat = host.stat(path);
  const refuse = (reason: string): void => report.refuse(from.at, `${describe(source)} ${reason}`);
  const alternatives = "mount a path in the project folder, a volume, or an absolute path on the node";
  const useFolder = "put the file into a folder and mount that, or use an absolute path on the node";
  if (isRelative(source) && (brought !== undefined || stat?.isFile === true))
    refuse(
      isReadOnly
        ? `is too large to embed in the spec, or cannot be read: ${useFolder}`
        : `is empty, binary or large, so the service probably writes to it: ${useFolder}; if the service only reads it, add :ro`,
    );
  else if (isRelative(source) && stat === undefined && looksLikeFile(parts))
    refuse("does not exist: create the file, or end the path with / if it is a folder");
  else if (brought !== undefined) refuse(`cannot be created on a node from this computer: ${alternatives}`);
  else if (isRelative(source))
    refuse("is the device of a volume, which must be a path on the node: mount the folder directly instead");
  else if (!source.startsWith("/"))
    refuse(`is on this computer, and the service runs on another: ${alternatives}`);
  else
    report.remark(
      from.at,
      `${describe(source)} is not created from this computer: the service runs on a node that has it${relativePathHint(path, project.folder)}`,
      /^mounts/,
    );
}

/** Returns advice for an absolute path inside the project's folder, such as `${PWD}/data`, or else no text. */
export function relativePathHint(path: string, projectFolder: string): string {
  return `${path}/`.startsWith(`${projectFolder}/`)
    ? `; to bring it to the fleet, mount it as ${describe(`./${posix.relative(projectFolder, path)}`)}`
    : "";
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
