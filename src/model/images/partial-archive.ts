/** A partial archive is an image archive without the files that the fleet already has as blobs. */

export interface BlobId {
  readonly digest: string;
  readonly size: number;
}

/** The omitted files by name. */
export type OmittedList = Readonly<Record<string, BlobId>>;

/** The file of a partial archive that contains its `OmittedList` as JSON. */
export const omittedListName = "muster-omitted.json";

export const blobsPerQueryMax = 256;
