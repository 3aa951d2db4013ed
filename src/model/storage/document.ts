/** Documents: opaque texts in a namespace. Each document is a cohort without replicas. */

/** Leaves room for 1 MiB of data in base64. */
export const documentBytesMax = 1536 * 1024;

export interface DocumentKey {
  readonly namespace: string;
  readonly name: string;
}

export interface DocumentSpec extends DocumentKey {
  readonly content: string;
  /** The fleet stores the content encrypted. Editors can read it back. */
  readonly secret?: true;
  readonly application?: string;
}

/** A document in a list or a watch, without its content. */
export interface DocumentView extends Omit<DocumentSpec, "content"> {
  /** Changes with every field of the spec. Absent if no member of the cohort has responded. */
  readonly etag?: string;
}

export interface Document extends DocumentSpec {
  readonly etag: string;
}
