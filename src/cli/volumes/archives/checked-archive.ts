/**
 * Checks and rewrites the archive of an export. Containers choose its names and link targets, so no entry may lead out
 * of the folder into which tar unpacks it.
 */
import { CommandFailure } from "../../../client/failures.ts";
import {
  ArchiveError,
  displayName,
  formatArchiveError,
  relativeComponents,
  TarReader,
  type TarEntry,
  type TarSink,
} from "../../../linux/tar-reader.ts";
import { tarEnd, tarHeader, tarPadding } from "../../../linux/tar-writer.ts";

const setIdBits = 0o6000;

export class CheckedArchive implements TarSink {
  /** The device files, which are left out. */
  readonly devices = new Set<string>();
  /** The files with a set-ID bit or with capabilities. */
  readonly privileged: string[] = [];
  readonly #keepsPrivileges: boolean;
  readonly #directories = new Set<string>();
  readonly #symlinks = new Set<string>();
  readonly #chunks: Uint8Array[] = [];
  #sizeBytes = 0;
  #isInEntry = false;

  constructor({ keepsPrivileges }: { readonly keepsPrivileges: boolean }) {
    this.#keepsPrivileges = keepsPrivileges;
  }

  /** Yields the archive. After a failure, the output ends within an entry, because tar accepts an end between two. */
  async *read(archive: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    const reader = new TarReader(this, { isVolume: true });
    try {
      for await (const chunk of archive) {
        reader.push(chunk);
        yield Buffer.concat(this.#chunks.splice(0));
      }
      reader.end();
    } catch (error) {
      if (!this.#isInEntry)
        this.#chunks.push(tarHeader({ kind: "file", path: "./EXPORT-FAILED", sizeBytes: 1 }));
      yield Buffer.concat(this.#chunks.splice(0));
      if (!(error instanceof ArchiveError)) throw error;
      throw new CommandFailure({
        code: "failed",
        message: `the received archive is invalid: ${formatArchiveError(error)}`,
      });
    }
    yield tarEnd;
  }

  entry(entry: TarEntry): void {
    const { kind } = entry;
    const path = this.#checkedPath(entry.path);
    const target = kind === "hard-link" ? this.#checkedPath(entry.linkPath) : undefined;
    if (this.#directories.has(path) || this.#symlinks.has(path) || (path === "" && kind !== "directory"))
      throw new ArchiveError(entry.path, "the entry would replace a directory or a symlink");
    this.#sizeBytes = entry.sizeBytes;
    if (kind.endsWith("-device") || (target !== undefined && this.devices.has(displayName(target))))
      return void this.devices.add(displayName(path));
    if (kind === "directory") this.#directories.add(path);
    if (kind === "symlink" || (target !== undefined && this.#symlinks.has(target))) this.#symlinks.add(path);
    const attributes = new Map(entry.attributes);
    let { mode } = entry;
    if (kind === "file" && ((mode & setIdBits) !== 0 || attributes.has("security.capability"))) {
      this.privileged.push(displayName(path));
      if (!this.#keepsPrivileges) {
        mode &= ~setIdBits;
        attributes.delete("security.capability");
      }
    }
    this.#chunks.push(tarHeader({ ...entry, mode, attributes }));
    this.#isInEntry = true;
  }

  data(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
  }

  entryEnd(): void {
    this.#chunks.push(tarPadding(this.#sizeBytes));
    this.#isInEntry = false;
  }

  #checkedPath(path: string): string {
    const components = relativeComponents(path);
    if (components.length > 0 && !this.#directories.has(components.slice(0, -1).join("/")))
      throw new ArchiveError(path, "the parent is no directory of the archive");
    return components.join("/");
  }
}
