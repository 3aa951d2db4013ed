/** An object from a file, and the messages about its lines. */
import type { PathKey } from "../../manifest/field-path.ts";
import type { Fault } from "../../manifest/yaml/source.ts";
import type { FilePlace } from "../../model/problems/problem.ts";
import type { Diagnostic, KubernetesObject } from "../object.ts";

export interface FileObject {
  readonly object: KubernetesObject;
  /** The value as the file has it, which the last-applied annotation records. */
  readonly manifest: unknown;
  readonly isWorkload: boolean;
  /** Returns the position of a field, or of its nearest parent that the file has. */
  place(path: readonly PathKey[]): FilePlace;
}

export interface FileMessage extends Fault {
  readonly severity: Diagnostic["severity"];
  /** The document or deployment that the message concerns, as `NAMESPACE/NAME`. */
  readonly about?: string;
}

export interface FileObjects {
  readonly objects: readonly FileObject[];
  readonly messages: readonly FileMessage[];
}
