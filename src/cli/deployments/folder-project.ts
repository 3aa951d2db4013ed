/** Finds the Compose project of the working directory, for commands that read no files otherwise. */
import { resolve } from "node:path";
import type { MusterClient } from "../../client/muster-client.ts";
import { diskHost } from "../../manifest/compose/files/disk.ts";
import { findFiles } from "../../manifest/compose/files/find.ts";
import { readProjectName } from "../../manifest/compose/files/project.ts";
import { labelOf } from "../../model/deployment/dns-label.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import type { CliContext } from "../terminal/console.ts";

interface DeployedProject {
  readonly namespace: string;
  readonly listed: Awaited<ReturnType<MusterClient["deployments"]>>;
  /** The line for standard error, if the command uses the project. */
  readonly note: string;
}

/** Returns the project's name as a namespace. The files need not be valid otherwise. */
export function folderProject({ env }: CliContext): string | undefined {
  const host = diskHost(env);
  const files = findFiles(host).flatMap((name) => {
    const read = host.read(resolve(name));
    return read.ok ? { name, text: read.value } : [];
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
