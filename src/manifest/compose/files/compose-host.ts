/** The environment and file system access that the Compose reader needs. */
import type { Outcome } from "../../../model/outcome.ts";

export interface ComposeHost {
  /** The shell's variables. */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The working directory. */
  readonly folder: string;
  /** The machine's CPU architecture in OCI notation, such as `amd64` or `arm64`. */
  readonly architecture: string;
  /**
   * True for a remote client: the services cannot use local directories, and the nodes' directories cannot be
   * inspected.
   */
  readonly isOutside?: boolean;
  /** Reads a file. All methods take absolute paths. */
  read(path: string): Outcome<Uint8Array, Unread>;
  /** Returns the file's type and mode, or undefined if it does not exist. */
  stat(path: string): FileStat | undefined;
  /**
   * Lists a directory's files recursively, as relative paths. Returns undefined if there are too many, or if
   * one is not a regular file.
   */
  filesBelow(path: string): readonly string[] | undefined;
}

export interface FileStat {
  readonly isFile: boolean;
  /** Permission bits. */
  readonly mode: number;
}

export interface Unread {
  readonly isMissing: boolean;
  /** A phrase without a subject, such as `does not exist`. */
  readonly message: string;
}
