/**
 * Sanitizes an archive copied out of a container, which must not be able to plant devices, pipes or setuid
 * programs on the user's machine. Devices and pipes are skipped, and setuid and setgid bits are cleared.
 */
import { ArchiveError, displayName, TarReader, type TarEntry, type TarSink } from "../../linux/tar-reader.ts";
import { tarEnd, tarHeader, tarPadding } from "../../linux/tar-writer.ts";
import { CommandFailure } from "../../client/failures.ts";

/** The affected entries, with names formatted for display. */
export interface SanitizeReport {
  readonly skipped: string[];
  readonly setIdCleared: string[];
}

/**
 * The setuid and setgid bits. They are cleared only on files: on a directory, setgid merely sets the group of
 * new files.
 */
const setIdBits = 0o6000;

/** Returns the sanitized archive. `report` is filled in as the archive is read. */
export async function* sanitize(
  archive: AsyncIterable<Uint8Array>,
  report: SanitizeReport,
): AsyncGenerator<Uint8Array> {
  const filter = new Filter(report);
  const reader = new TarReader(filter);
  for await (const chunk of archive) {
    orRefuse(() => reader.push(chunk));
    yield filter.take();
  }
  orRefuse(() => reader.end());
  yield tarEnd;
}

function orRefuse(read: () => void): void {
  try {
    read();
  } catch (error) {
    if (!(error instanceof ArchiveError)) throw error;
    const where = error.entry === "" ? "" : ` at ${displayName(error.entry)}`;
    throw new CommandFailure({
      code: "invalid-request",
      message: `the received archive is invalid${where}: ${error.message}`,
    });
  }
}

class Filter implements TarSink {
  readonly #report: SanitizeReport;
  /** The raw paths of skipped entries. Later hard links to a skipped entry are skipped too. */
  readonly #skipped = new Set<string>();
  readonly #chunks: Uint8Array[] = [];
  #sizeBytes = 0;

  constructor(report: SanitizeReport) {
    this.#report = report;
  }

  /**
   * Returns all output since the last call as one chunk, which avoids a separate write for each small tar
   * header.
   */
  take(): Uint8Array {
    return Buffer.concat(this.#chunks.splice(0));
  }

  entry(entry: TarEntry): void {
    this.#sizeBytes = entry.sizeBytes;
    const isSpecial = ["character-device", "block-device", "fifo"].includes(entry.kind);
    if (isSpecial || (entry.kind === "hard-link" && this.#skipped.has(entry.linkPath))) {
      this.#skipped.add(entry.path);
      this.#report.skipped.push(displayName(entry.path));
      return;
    }
    const hasSetId = entry.kind === "file" && (entry.mode & setIdBits) !== 0;
    if (hasSetId) this.#report.setIdCleared.push(displayName(entry.path));
    const mode = hasSetId ? entry.mode & ~setIdBits : entry.mode;
    this.#chunks.push(tarHeader({ ...entry, mode, attributes: new Map() }));
  }

  data(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
  }

  entryEnd(): void {
    this.#chunks.push(tarPadding(this.#sizeBytes));
  }
}
