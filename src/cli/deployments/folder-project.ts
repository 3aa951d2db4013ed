/** Finds the Compose project of the working directory, for commands that read no files otherwise. */
import { resolve } from "node:path";
import type { MusterClient } from "../../client/muster-client.ts";
import { diskHost } from "../../manifest/compose/files/disk.ts";
import { findFiles } from "../../manifest/compose/files/find.ts";
import { readProjectName } from "../../manifest/compose/files/project.ts";
import { labelOf } from "../../model/deployment/dns-label.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { connect, explicitNamespace } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";

interface DeployedProject {
  readonly namespace: string;
  readonly listed: Awaited<ReturnType<MusterClient["deployments"]>>;
  /** The line for standard error, if the command uses the project. */
  readonly note: string;
}

/** Returns the project's name as a namespace. The files need not be valid otherwise. */
export function folderProject({ env }: CliContext): string | undefined {
  return nameOfFiles(env, (text) => text);
}

/** Like `folderProject`, but also for files with syntax errors, of which only the line with `name` counts. */
export function folderApplication(context: CliContext): string | undefined {
  const nameLine = (text: Uint8Array): Uint8Array =>
    Buffer.from(`${/^name:.*/m.exec(new TextDecoder().decode(text))?.[0] ?? ""}\nservices: {}`);
  return folderProject(context) ?? nameOfFiles(context.env, nameLine);
}

function nameOfFiles(env: CliContext["env"], partOf: (text: Uint8Array) => Uint8Array): string | undefined {
  const host = diskHost(env);
  const files = findFiles(host).flatMap((name) => {
    const read = host.read(resolve(name));
    return read.ok ? { name, text: partOf(read.value) } : [];
  });
  const name = files.length === 0 ? undefined : readProjectName(files, host);
  return name === undefined ? undefined : labelOf(name);
}

/** Returns the project if it has deployments, for a command that has found nothing in the namespace `tried`. */
export async function deployedFolderProject(
  context: CliContext,
  client: MusterClient,
  tried: string,
): Promise<DeployedProject | undefined> {
  const namespace = folderProject(context);
  if (namespace === undefined || namespace === tried) return undefined;
  const listed = (await client.deployments(namespace).catch(ignoreRefusal)) ?? [];
  const note = `note: nothing was found in the namespace ${tried}, so this shows ${namespace}, the Compose project of this directory; other commands need -n ${namespace}\n`;
  return listed.length === 0 ? undefined : { namespace, listed, note };
}

type Command = Parameters<typeof explicitNamespace>[0];
type Flags = Parameters<typeof connect>[0] & { readonly namespace: string; readonly json?: true };

/** Returns the directory's project, unless the user has chosen a namespace or `--json`. */
export function impliedProject(context: CliContext, command: Command, flags: Flags): string | undefined {
  if (flags.json === true || explicitNamespace(command, flags, context) !== undefined) return undefined;
  const project = folderProject(context);
  return project === flags.namespace ? undefined : project;
}

/** Returns the namespace for a listing: the project's, with a note, if the default namespace has no deployments. */
export async function listedNamespace(context: CliContext, command: Command, flags: Flags): Promise<string> {
  const { namespace } = flags;
  if (impliedProject(context, command, flags) === undefined) return namespace;
  const client = connect(flags, context);
  if ((await client.deployments(namespace).catch(ignoreRefusal))?.length !== 0) return namespace;
  const project = await deployedFolderProject(context, client, namespace);
  if (project !== undefined) await context.console.writeError(project.note);
  return project?.namespace ?? namespace;
}
