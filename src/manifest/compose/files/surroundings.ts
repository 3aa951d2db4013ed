/** What a Compose file asks of the machine that it is read on. */
import type { Outcome } from "../../../model/outcome.ts";

export interface Surroundings {
  /** The shell's variables. */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The working directory. */
  readonly folder: string;
  /** Of the machine's processor, as images name it: `amd64`, `arm64`. */
  readonly architecture: string;
  /** The services run on other machines: this one's folders are not theirs, and theirs cannot be looked at. */
  readonly isOutside?: boolean;
  /** `path` is absolute, and so are those of the others. */
  read(path: string): Outcome<Uint8Array, Unread>;
  /** Undefined: there is nothing. */
  look(path: string): Look | undefined;
  /** All files in a folder and in those below it, relative to it; undefined where there are many, or something is neither. */
  filesBelow(path: string): readonly string[] | undefined;
}

export interface Look {
  readonly isFile: boolean;
  /** Permission bits. */
  readonly mode: number;
}

export interface Unread {
  readonly isMissing: boolean;
  /** A phrase without a subject: `is not there`. */
  readonly message: string;
}
