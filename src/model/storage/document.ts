/** Documents: opaque texts in a namespace. Each document is a cohort without replicas. */

/** Leaves room for 1 MiB of data in base64. */
export const documentBytesMax = 1536 * 1024;

/** Maximum number of documents in a namespace. */
export const documentsMax = 2_000;

export const documentNamePattern = /^(?!.*[/%])[A-Za-z0-9][ -~]{0,319}$/;
export const documentNameRule =
  "a name of at most 320 printable ASCII characters other than / and %, which begins with a letter or a digit";

export const documentAliasPattern = /^[a-z\d-]{1,63}(=(?=.{1,253}$)[a-z\d-]{1,63}(\.[a-z\d-]{1,63})*)?$/;

/** The name of a document's cohort is this prefix and a digest. A deployment's name has no colon. */
export const documentPrefix = "document:";

/** Returns whether a cohort record, spec or index entry belongs to a document. */
export function isDocument({ name }: { readonly name: string }): boolean {
  return name.startsWith(documentPrefix);
}

export interface DocumentKey {
  readonly namespace: string;
  readonly name: string;
}

export interface DocumentSpec extends DocumentKey {
  readonly content: string;
  /** The fleet stores the content encrypted. Editors can read it back. */
  readonly secret?: true;
  /**
   * The content is not from an operator, and must not be acted on with an operator's permissions. The agent sets
   * this for other callers. An operator sets it when keeping part of such content.
   */
  readonly byEditor?: true;
  readonly application?: string;
  /**
   * An alias that resolves even while no deployment has it. `NAME` then refuses connections, and `NAME=TARGET` is
   * a CNAME record.
   */
  readonly alias?: string;
}

/** A document in a list or a watch, without its content. */
export interface DocumentView extends Omit<DocumentSpec, "content"> {
  /** Changes with every field of the spec. Absent if no member of the cohort has responded. */
  readonly etag?: string;
}

export interface Document extends DocumentSpec {
  readonly etag: string;
  /** Set if a member responded instead of the leader. */
  readonly isStale?: true;
}

export interface DocumentConditions {
  /** The write fails with `changed` unless the document exists with this ETag. `*` matches any ETag. */
  readonly ifMatch?: string | undefined;
  /** The write fails with `already-exists` if the document exists. */
  readonly createOnly?: boolean | undefined;
}

export interface DocumentWritten {
  readonly etag: string;
  readonly changed: boolean;
  /** Says that the change may conflict, on a node that reaches exactly half of the fleet. */
  readonly notes?: readonly string[];
}

/** A document in a backup. Secret content is sealed. */
export interface SavedDocument extends DocumentSpec {
  readonly epoch: number;
}

/** Names a document in a message. */
export function formatDocument({ namespace, name }: DocumentKey): string {
  return `the document ${namespace}/${name}`;
}
