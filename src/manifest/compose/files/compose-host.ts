/** The environment and file system access that the Compose reader needs. */
import type { Outcome } from "../../../model/outcome.ts";

export interface ComposeHost {
  /** The shell's variables. */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The working directory. */
  readonly folder: string;
  /** The machine's CPU architecture in OCI notation, such as `amd64` or `arm64`. Empty if it is unknown. */
  readonly architecture: string;
  /**
   * True if the CLI is connected to a remote fleet. Services then cannot use the client's directories, and
   * the client cannot inspect the nodes' directories.
   */
  readonly isOutside?: boolean;
  /** Reads a file. All methods take absolute paths. */
  read(path: string): Outcome<Uint8Array, Unread>;
  /** Returns the file's type and mode, or undefined if it does not exist. */
  stat(path: string): FileStat | undefined;
  /**
   * Lists a directory's files recursively, as relative paths. Returns undefined if there are too many files,
   * or if an entry is neither a directory nor a regular file.
   */
  filesBelow(path: string): readonly string[] | undefined;
  /** Returns whether the path is missing, or a directory without data. A directory that cannot be read is not empty. */
  isEmpty(path: string): boolean;
  /** Returns whether anything in a directory was modified after a wall-clock time. Checks a limited number of entries. */
  isChangedSince(path: string, atMs: number): boolean;
}

/** The files that only keep an empty directory in git, or that a file manager leaves in it. */
export const placeholderNames: ReadonlySet<string> = new Set([
  ".gitkeep",
  ".gitignore",
  ".keep",
  ".DS_Store",
]);

export interface FileStat {
  /** Equal for all paths of one file. */
  readonly id?: string;
  readonly isFile: boolean;
  /** Permission bits. */
  readonly mode: number;
}

export interface Unread {
  readonly isMissing: boolean;
  /** The reason, worded to follow the file's name, such as `does not exist`. */
  readonly message: string;
}
