/** The interface that each file format implements for `apply`, `plan`, pruning and GitOps. */
import type { ComposeHost } from "../../manifest/compose/files/compose-host.ts";
import type { Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { Declared } from "../declared.ts";
import type { ReadOptions } from "../files.ts";

export interface InputFile {
  readonly file: string;
  readonly text: Uint8Array;
  /** False for a file that was found by scanning a directory. */
  readonly isNamed: boolean;
}

export interface Format {
  /** Returns the files that have this format. A file's format may depend on the other files. */
  detect(files: readonly InputFile[]): readonly InputFile[];
  /** `host` reads the further files that these files refer to. */
  read(
    files: readonly InputFile[],
    options: ReadOptions,
    host: ComposeHost,
  ): Promise<Outcome<Declared, Problem>>;
  /** Matches every text that declares something in this format. */
  readonly declaringKey: RegExp;
  /** Returns the deployments and documents that a YAML document, even an invalid one, declares in a namespace. */
  namesIn(fields: ReadonlyMap<string, unknown>, namespace: string): readonly string[];
}

export function fieldsOf(value: unknown): ReadonlyMap<string, unknown> {
  return new Map(typeof value === "object" ? Object.entries(value ?? {}) : []);
}
