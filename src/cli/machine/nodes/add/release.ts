/** Downloads Linux binaries from this build's release folder. Their checksums are built in, so no server is trusted. */
import { open, rm } from "node:fs/promises";
import { join } from "node:path";
import { CommandFailure } from "../../../../client/failures.ts";
import { trustedAuthorities } from "../../../../client/https/credentials.ts";
import { refuseInterrupted } from "../../../../client/ssh/login.ts";
import { PrivateDirectory } from "../../../../client/ssh/private-directory.ts";
import { formatBytes } from "../../../../format/bytes.ts";
import { errorCode, errorMessage } from "../../../../model/error-message.ts";
import type { CliContext } from "../../../terminal/console.ts";
import { usageFailure } from "../../../terminal/failure.ts";
import type { Reporter } from "../root-login.ts";

export interface Binary {
  readonly digest: string;
  /** Returns the path of a local file. For a binary of the release, the first call downloads that file. */
  readonly open: (report: Reporter) => Promise<string>;
}

export interface ReleaseFile {
  /** The SHA-256, in hexadecimal. */
  readonly digest: string;
  readonly size: number;
}

export interface Downloads {
  /** Absent from a build for tests, which downloads only from MUSTER_RELEASE_URL. */
  readonly url?: string;
  /** By the target of scripts/build.ts. */
  readonly files: Readonly<Record<string, ReleaseFile>>;
}

/** Defined by the build script. */
declare const MUSTER_DOWNLOADS: Downloads | undefined;

/** Undefined unless scripts/release.ts has built this binary. */
export const builtInDownloads = typeof MUSTER_DOWNLOADS === "undefined" ? undefined : MUSTER_DOWNLOADS;

const stallTimeoutMsDefault = 60_000;

/** Returns the name in a release folder of the binary for a target of scripts/build.ts. */
export function releaseFileName(target: string): string {
  return target.startsWith("darwin-") ? `muster-${target}` : `muster-linux-${target}`;
}

/** Returns a folder's URL without a final slash. The result needs no escaping in a quoted string of sh or Ruby. */
export function parseReleaseUrl(text: string): string {
  if (/^https?:\/\/[\w.:[\]-]+(\/[\w.~%+:/-]*)?$/.test(text) && URL.canParse(text))
    return text.replace(/\/+$/, "");
  // The text may contain a password.
  throw usageFailure(
    "MUSTER_RELEASE_URL must be the http:// or https:// address of a folder, without a login, a query or special characters",
  );
}

export class Release {
  /** The built-in address, or that of a mirror. */
  readonly url: string;
  readonly #files: Downloads["files"];
  readonly #env: CliContext["env"];
  readonly #interrupted: AbortSignal;
  readonly #stallTimeoutMs: number;
  #directory: PrivateDirectory | undefined;

  constructor(
    { url, files }: Required<Downloads>,
    env: CliContext["env"],
    interrupted: AbortSignal,
    stallTimeoutMs = stallTimeoutMsDefault,
  ) {
    this.url = parseReleaseUrl(url);
    this.#files = files;
    this.#env = env;
    this.#interrupted = interrupted;
    this.#stallTimeoutMs = stallTimeoutMs;
  }

  /** Returns undefined if this build has no checksum for the target. */
  binary(target: string): Binary | undefined {
    const file = this.#files[target];
    if (file === undefined) return undefined;
    let path: Promise<string> | undefined;
    return {
      digest: file.digest,
      open: (report) => (path ??= this.#download(releaseFileName(target), file, report)),
    };
  }

  async removeFiles(): Promise<void> {
    await this.#directory?.remove();
  }

  async #download(name: string, file: ReleaseFile, report: Reporter): Promise<string> {
    const url = `${this.url}/${name}`;
    const ca = trustedAuthorities(this.#env);
    await report(`downloading ${formatBytes(file.size)} from ${url}`);
    // XDG_RUNTIME_DIR is a small tmpfs, so it is not passed.
    this.#directory ??= new PrivateDirectory({ TMPDIR: this.#env["TMPDIR"] });
    const path = join(this.#directory.path, name);
    const ended = new AbortController();
    const stall = setTimeout(
      () => ended.abort(new Error(`no data arrived for ${this.#stallTimeoutMs / 1000} s`)),
      this.#stallTimeoutMs,
    );
    try {
      const signal = AbortSignal.any([this.#interrupted, ended.signal]);
      // fetch follows redirects, and uses the proxy variables of the process.
      await save(await fetch(url, { signal, tls: { ca } }), file, path, () => stall.refresh());
      return path;
    } catch (error) {
      await rm(path, { force: true });
      refuseInterrupted(this.#interrupted);
      throw new CommandFailure({
        code: "failed",
        message: `cannot download ${url} to ${this.#directory.path}: ${errorMessage(error)}`,
        next:
          errorCode(error) === "ENOSPC"
            ? "free some space, or set TMPDIR to a larger directory"
            : "run the command again, set MUSTER_RELEASE_URL to a mirror of the release, or pass --binary FILE",
      });
    } finally {
      clearTimeout(stall);
      ended.abort();
    }
  }
}

/** Writes the body to `path`. Rejects unless it is the expected file, and writes no more than that file's size. */
async function save(
  response: Response,
  expected: ReleaseFile,
  path: string,
  onData: () => void,
): Promise<void> {
  if (!response.ok) throw new Error(`the server responded with the status ${response.status}`);
  await using output = await open(path, "wx");
  const hasher = new Bun.CryptoHasher("sha256");
  let size = 0;
  for await (const chunk of response.body ?? []) {
    onData();
    size += chunk.length;
    if (size > expected.size) throw new Error(`the file is larger than the expected ${expected.size} bytes`);
    hasher.update(chunk);
    await output.appendFile(chunk);
  }
  if (size < expected.size) throw new Error(`the server sent ${size} bytes instead of ${expected.size}`);
  if (hasher.digest("hex") !== expected.digest)
    throw new Error("the file's SHA-256 is not that of this release");
}
