/** Reads the values of `--env-file` that are pipes. A pipe can be read only once, but its content is parsed often. */
import { stat } from "node:fs/promises";
import { readAtMost } from "../../client/bounded-input.ts";
import { fileBytesMax } from "../../manifest/compose/files/disk.ts";
import type { EnvSource } from "../../manifest/compose/files/env-files.ts";
import { readText } from "../../manifest/yaml/decoding.ts";
import { errorCode } from "../../model/error-message.ts";
import type { Console } from "./console.ts";
import { usageFailure } from "./failure.ts";

const standardInput = "standard input";

/** Returns a text that is equal for all paths of one pipe, or undefined if the path is no pipe. */
async function pipeOf(path: string): Promise<string | undefined> {
  if (/^(-|\/dev\/stdin|\/(dev|proc\/self)\/fd\/0)$/.test(path)) return standardInput;
  const found = await stat(path).catch(() => undefined);
  return found?.isFIFO() === true ? `${found.dev} ${found.ino}` : undefined;
}

/**
 * Returns the sources, with each pipe replaced by its content. `otherInputs` maps each other flag of the command
 * that reads input to its paths. Throws a usage failure for a pipe that is empty, too large or used twice.
 */
export async function readEnvPipes(
  paths: readonly string[],
  console: Console,
  otherInputs: Readonly<Record<string, readonly string[]>> = {},
): Promise<readonly EnvSource[]> {
  const pipes = await Promise.all(paths.map(pipeOf));
  for (const [flag, others] of Object.entries({ ...otherInputs, "another --env-file": paths }))
    for (const [index, other] of others.entries()) {
      const pipe = await pipeOf(other);
      const at = pipe === undefined ? -1 : pipes.indexOf(pipe);
      if (at >= 0 && (others !== paths || at !== index))
        throw usageFailure(
          `--env-file and ${flag} both read ${pipe === standardInput ? pipe : other}, which can be read only once`,
          "give one of them a file, or its own pipe: --env-file <(COMMAND)",
        );
    }
  const sources: EnvSource[] = [];
  for (const [index, path] of paths.entries()) {
    const pipe = pipes[index];
    if (pipe !== undefined) sources.push(await readPipe(pipe === standardInput ? undefined : path, console));
    else sources.push(path === "/dev/null" ? { name: path, content: new Uint8Array() } : path);
  }
  return sources;
}

async function readPipe(path: string | undefined, console: Console): Promise<EnvSource> {
  const name = path ?? standardInput;
  const content = await readAtMost(path ?? console.input(), fileBytesMax, console.interrupted).catch(
    (error: unknown) => {
      if (!(error instanceof Error && "syscall" in error)) throw error;
      throw usageFailure(`--env-file: cannot read ${name}: ${errorCode(error)}`);
    },
  );
  if (content === undefined)
    throw usageFailure(`--env-file: ${name} is larger than ${fileBytesMax / 1024 / 1024} MiB`);
  // The shell reports no failure of the command in `<(command)`.
  if (readText(content).text.trim() === "")
    throw usageFailure(
      `--env-file: ${name} is empty; nothing was changed`,
      "check the command that writes to the pipe; for no variables, use --env-file /dev/null",
    );
  return { name, content };
}
