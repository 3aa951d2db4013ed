/** The files from which `node upgrade` installs the new version. */
import { statSync } from "node:fs";
import { errorMessage } from "../../../../model/error-message.ts";
import type { CliContext } from "../../../terminal/console.ts";
import { usageFailure } from "../../../terminal/failure.ts";
import { findBinaries, localBinary, noBinary, noBinaryReason, type Binaries } from "../add/binary.ts";
import type { Binary } from "../add/release.ts";
import type { Build } from "./machine.ts";

interface SourceFile extends Binary {
  readonly isPackage: boolean;
  /** Known once a machine has run the program, which the client may be unable to do. */
  build?: Build;
}

export interface Source extends AsyncDisposable {
  /** Returns the file for a machine, or throws. `platform` is the output of `uname -sm`. */
  fileFor(url: string, platform: string): SourceFile;
}

const packageMagic = "!<arch>\ndebian-binary";

export async function openSource(
  binaries: readonly string[],
  packages: readonly string[],
  context: CliContext,
): Promise<Source> {
  const [path] = packages;
  if (path === undefined) return binarySource(await findBinaries(binaries, context));
  if (binaries.length + packages.length > 1)
    throw usageFailure(
      "--package cannot be repeated or used with --binary",
      "run the command once for each kind of machine",
    );
  let magic = "";
  try {
    if (statSync(path).isFile()) magic = await Bun.file(path).slice(0, packageMagic.length).text();
  } catch (error) {
    throw usageFailure(`cannot read the package ${path}: ${errorMessage(error)}`);
  }
  if (magic !== packageMagic)
    throw usageFailure(`${path} is not a Debian package`, "pass a .deb file, or use --binary");
  const file = { ...(await localBinary(path)), isPackage: true };
  return { fileFor: () => file, [Symbol.asyncDispose]: async () => {} };
}

function binarySource(binaries: Binaries): Source {
  const files = new Map<string, SourceFile>();
  for (const [platform, binary] of binaries.byPlatform) files.set(platform, { ...binary, isPackage: false });
  if (files.size === 0)
    throw usageFailure(
      `this client has no binary to install, because ${noBinaryReason}`,
      "pass --binary FILE or --package FILE.deb",
    );
  return {
    fileFor(url, platform) {
      const file = files.get(platform);
      if (file === undefined) throw noBinary(url, platform, binaries);
      return file;
    },
    [Symbol.asyncDispose]: () => binaries[Symbol.asyncDispose](),
  };
}
