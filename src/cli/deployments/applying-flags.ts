/** Shared flags of the commands that read manifests, and the code that reads the files. */
import { Option } from "@commander-js/extra-typings";
import { asApplication, type Declared } from "../../applying/declared.ts";
import { readDeclarations, usualComposeFiles } from "../../applying/files.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { parseName } from "../../manifest/fields.ts";
import { formatPlace } from "../../manifest/manifest.ts";
import { withoutUnseen } from "../../model/unseen.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { chosen } from "../../applying/chosen.ts";

const several = (path: string, previous: readonly string[]): readonly string[] => [...previous, path];

export const fileOption = [
  "-f, --file <path>",
  "manifest or Compose file, directory of manifests and of directories, or - for standard input; may be repeated",
  several,
  [],
] as const;

export const namesArgument = [
  "[names...]",
  "of what the files declare only these, with what they name in after",
] as const;

export const onlyOption = [
  "--only",
  "leave out what the named ones have in after, and wait for none of it",
] as const;

export const envFileOption = [
  "--env-file <path>",
  "variables for Compose files, in place of the .env beside them; may be repeated",
  several,
  [],
] as const;

export const profileOption = [
  "--profile <name>",
  "services of Compose files to switch on, or * for all; may be repeated",
  several,
  [],
] as const;

export const pruneOption = [
  "--prune",
  "delete what the application had by these files before, and they do not name any more",
] as const;

export const applicationOption = [
  "--application <name>",
  "the manifests are this application, and all of it; a Compose project is one anyway",
  flag(parseName),
] as const;

export function pullOption() {
  return new Option("--pull <policy>", "bring the images that the tags mean now").choices([
    "always",
  ] as const);
}

interface FileFlags {
  readonly file: readonly string[];
  readonly envFile: readonly string[];
  readonly profile: readonly string[];
  readonly application?: string;
  readonly json?: true;
}

/**
 * Reads the files that the flags name. Throws if a file is invalid. `namespace` is undefined if the user did
 * not specify one.
 */
export async function readFiles(
  flags: FileFlags,
  namespace: string | undefined,
  { env, console, remote }: CliContext,
): Promise<Declared> {
  const options = {
    namespace,
    env,
    envFiles: flags.envFile,
    profiles: flags.profile,
    areSourcesFound: flags.file.length === 0,
    signal: console.interrupted,
    ...(remote === undefined ? {} : { farArchitecture: () => architectureOf(remote.client) }),
  };
  const paths = flags.file.length === 0 ? usualComposeFiles(options) : flags.file;
  if (paths.length === 0)
    throw usageFailure(
      "no file given, and neither this folder nor one around it has a Compose file",
      "name one with -f",
    );
  if (paths.filter((path) => path === "-").length > 1)
    throw usageFailure("standard input can be read once only", "give -f - once");
  const input = { file: "-", called: "standard input", open: () => console.input() };
  const sources = paths.map((path) => (path === "-" ? input : path));
  const declared = await readDeclarations(sources, options);
  if (flags.json !== true)
    for (const { message, ...place } of declared.composed?.notes ?? [])
      await console.complain(withoutUnseen(`note: ${formatPlace(place)}: ${message}\n`));
  return flags.application === undefined ? declared : asApplication(declared, flags.application);
}

interface ChoiceFlags extends FileFlags {
  readonly command: "apply" | "plan";
  readonly names: readonly string[];
  readonly only?: true;
  readonly prune?: true;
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
    throw usageFailure(`${JSON.stringify(file)} is no name of a deployment`, `muster ${command} -f FILE`);
  if (only && names.length === 0)
    throw usageFailure("--only is for named deployments, and none is named", `muster ${command} NAME --only`);
  if (flags.prune === true && names.length > 0)
    throw usageFailure(
      "--prune needs all that the files declare, and names choose a part",
      "leave out the names, or --prune",
    );
  const declared = await readFiles(flags, namespace, context);
  return names.length === 0 ? declared : chosen(declared, names, { only });
}

/**
 * Returns the CPU architecture of the connected machine, so that files are interpreted as if they were read
 * there.
 */
async function architectureOf(client: MusterClient): Promise<string> {
  return (await client.nodes()).find(({ self }) => self)?.architecture ?? "";
}
