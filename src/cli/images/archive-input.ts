/** Archives that `image load` reads in the CLI: from a pipe, or for upload to a remote agent. */
import { accessSync, constants, statSync } from "node:fs";
import { untilInterrupted } from "../../client/bounded-input.ts";
import { packLocal } from "../replicas/local-archive.ts";
import type { Console } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { errorCode } from "../../model/error-message.ts";

export function pipedArchive(console: Console): AsyncIterable<Uint8Array> {
  if (console.terminal !== undefined)
    throw usageFailure(
      "cannot read an archive from a terminal",
      "pipe an archive to standard input, or specify its path",
    );
  return untilInterrupted(console.input(), console.interrupted);
}

/** Returns the archive as a stream. An OCI layout directory is packed into a tar archive. */
export function archiveAt(path: string): ReadableStream<Uint8Array> {
  try {
    accessSync(path, constants.R_OK);
  } catch (error) {
    const why = errorCode(error) ?? "";
    throw usageFailure(
      `the archive ${path} cannot be read: ${why}`,
      "specify a path on the computer that runs this command; Muster uploads the archive to the node",
    );
  }
  return statSync(path).isDirectory() ? packLocal(`${path}/.`) : Bun.file(path).stream();
}
