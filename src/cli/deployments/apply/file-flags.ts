/** Shared flags of the commands that read manifests, and the code that reads the files. */
import { Option } from "@commander-js/extra-typings";
import { asApplication, type Declared } from "../../../applying/declared.ts";
import { readDeclarations, defaultComposeFiles } from "../../../applying/files.ts";
import { AgentUnreachable } from "../../../client/failures.ts";
import type { ComposeNote } from "../../../manifest/compose/files/report.ts";
import { parseName } from "../../../manifest/values/fields.ts";
import { formatPlace } from "../../../manifest/manifest.ts";
import { withoutControlChars } from "../../../model/sanitize.ts";
import { isLinux } from "../../linux-commands.ts";
import { connect, type AgentFlags } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { readEnvPipes } from "../../terminal/env-pipes.ts";
import { flag } from "../../terminal/flags.ts";
import { selectDeclarations } from "../../../applying/selection.ts";

export const appendValue = (path: string, previous: readonly string[]): readonly string[] => [
  ...previous,
  path,
];

export const fileOption = [
  "-f, --file <path>",
  "a Muster manifest, Kubernetes manifest or Compose file, a directory of manifests (read recursively), or - for standard input; may be repeated",
  appendValue,
  [],
] as const;

export const namesArgument = [
  "[names...]",
  "select only these deployments from the files, plus their dependencies (the after field)",
] as const;

export const onlyOption = [
  "--only",
  "skip the dependencies of the named deployments, and do not wait for them",
] as const;

export const envFileOption = [
  "--env-file <path>",
  "read variables for Compose files from this file or pipe (- for standard input) instead of .env; may be repeated",
  appendValue,
  [],
] as const;

export const profileOption = [
  "--profile <name>",
  "enable the Compose services of this profile, or * for all; may be repeated",
  appendValue,
  [],
] as const;

export const asBuiltOption = [
  "--build",
  "read Compose files as apply --build does, but build nothing",
] as const;

export const pruneOption = [
  "--prune",
  "delete the application's deployments and objects that are no longer in the files",
] as const;

export const switchDataOption = [
  "--switch-data",
  "let a Compose service switch from its deployed data to what its relative paths mean here; the old data is kept",
] as const;

export const applicationOption = [
  "--application <name>",
  "treat the manifests as the complete application of this name (not needed for a Compose project)",
  flag(parseName),
] as const;

export function pullOption() {
  return new Option("--pull <policy>", "pull the images that the tags currently point to").choices([
    "always",
  ] as const);
}

export interface FileFlags extends AgentFlags {
  readonly file: readonly string[];
  readonly envFile: readonly string[];
  readonly profile: readonly string[];
  readonly names?: readonly string[];
  readonly application?: string;
  readonly build?: true;
  readonly switchData?: true;
  /** See `ReadOptions.foldersAsVolumes`. */
  readonly foldersAsVolumes?: boolean;
  /** Set by the commands that only print the files. */
  readonly mayBeOffline?: boolean;
  /** The caller compares the files with the fleet, which decides which remarks to print. */
  readonly defersRemarks?: boolean;
  readonly json?: true;
}

/**
 * Reads the files that the flags name. Throws if a file is invalid. `namespace` is undefined if the user did
 * not specify one.
 */
export async function readFiles(
  flags: FileFlags,
  namespace: string | undefined,
  context: CliContext,
): Promise<Declared> {
  const { env, console, remote } = context;
  const options = {
    namespace,
    env,
    envFiles: await readEnvPipes(flags.envFile, console, { "-f": flags.file }),
    profiles: flags.profile,
    names: flags.names,
    build: flags.build,
    areSourcesFound: flags.file.length === 0,
    signal: console.interrupted,
    mayBeOffline: flags.mayBeOffline,
    switchesData: flags.switchData,
    foldersAsVolumes: flags.foldersAsVolumes,
    fleet: () => connect(flags, context),
    ...(remote === undefined && isLinux(context)
      ? {}
      : { farArchitecture: () => architectureOf(flags, context) }),
  };
  const paths = flags.file.length === 0 ? defaultComposeFiles(options) : flags.file;
  if (paths.length === 0)
    throw usageFailure(
      "no file given, and no Compose file was found in this directory or its parents",
      "specify a file with -f",
    );
  if (paths.filter((path) => path === "-").length > 1)
    throw usageFailure("standard input can be read only once", "give -f - once");
  const input = { file: "-", called: "standard input", open: () => console.input() };
  const sources = paths.map((path) => (path === "-" ? input : path));
  const declared = await readDeclarations(sources, options);
  const { notes = [], blocked } = declared.composed ?? {};
  // A command that only prints the files shows why an apply would fail.
  const refusals = new Set<ComposeNote>(
    flags.mayBeOffline === true ? [...(blocked?.values() ?? [])].flat() : [],
  );
  if (flags.json !== true)
    for (const { message, about, ...place } of [...notes, ...refusals])
      if (about === undefined || flags.defersRemarks !== true)
        await console.writeError(withoutControlChars(`note: ${formatPlace(place)}: ${message}\n`));
  return flags.application === undefined ? declared : asApplication(declared, flags.application);
}

interface ChoiceFlags extends FileFlags {
  readonly command: "apply" | "plan";
  readonly names: readonly string[];
  readonly only?: true;
  readonly prune?: true;
  readonly manifest?: true;
}

/** Like `readFiles`, but returns only the named deployments if names are given. */
export async function readChosen(
  flags: ChoiceFlags,
  namespace: string | undefined,
  context: CliContext,
): Promise<Declared> {
  const { command, names, only = false } = flags;
  const file = names.find((name) => /^[./]|^-$|\/$|\.(?:ya?ml|json)$/.test(name));
  if (file !== undefined)
    throw usageFailure(`${JSON.stringify(file)} is not a deployment name`, `muster ${command} -f FILE`);
  if (only && names.length === 0)
    throw usageFailure("--only requires at least one deployment name", `muster ${command} NAME --only`);
  if (flags.prune === true && names.length > 0)
    throw usageFailure(
      "--prune cannot be used with deployment names: it needs everything that the files declare",
      "omit the names, or omit --prune",
    );
  const declared = await readFiles({ ...flags, defersRemarks: flags.manifest !== true }, namespace, context);
  return names.length === 0 ? declared : selectDeclarations(declared, names, { only });
}

/**
 * Returns the CPU architecture of the remote machine, so that the files are interpreted for that machine and
 * not for this computer. The result is empty if a command that works offline has no fleet.
 */
async function architectureOf(flags: FileFlags, context: CliContext): Promise<string> {
  try {
    return (
      (await connect(flags, context).nodes({ scope: "view" })).find(({ self }) => self)?.architecture ?? ""
    );
  } catch (error) {
    if (flags.mayBeOffline === true && error instanceof AgentUnreachable && error.isAbsent) return "";
    throw error;
  }
}
