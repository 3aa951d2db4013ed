/** Collects a fleet's documents for a backup. */
import type { DocumentsClient } from "../client/documents-client.ts";
import { ignoreNotFound, ProblemError } from "../model/problems/problem.ts";
import { formatDocument, type SavedDocument } from "../model/storage/document.ts";
import { isApplyRecord } from "../model/deployment/release.ts";

interface SavedDocuments {
  readonly documents: SavedDocument[];
  /** Documents that were saved from a member other than the leader. */
  readonly stale: string[];
  readonly missing: string[];
}

/** Throws ProblemError if a document's leader does not respond, unless `isPartial` is set. */
export async function savedDocuments(client: DocumentsClient, isPartial: boolean): Promise<SavedDocuments> {
  const result: SavedDocuments = { documents: [], stale: [], missing: [] };
  const keys = await client.list(undefined).catch((error: unknown) => {
    if (!isPartial || !isUnavailable(error)) throw error;
    result.missing.push("all documents");
    return [];
  });
  // A release history refers to earlier versions of deployments, which a backup does not contain.
  for (const key of keys.filter((one) => !isApplyRecord(one))) {
    try {
      const saved = await client.saved(key).catch(ignoreNotFound);
      if (saved !== undefined) result.documents.push(saved.document);
      if (saved?.isStale === true) result.stale.push(formatDocument(key));
    } catch (error) {
      if (!isUnavailable(error)) throw error;
      result.missing.push(formatDocument(key));
    }
    if (!isPartial && result.stale.length + result.missing.length > 0)
      throw new ProblemError({
        code: "no-steward",
        message: `no backup was written: ${formatDocument(key)} has no leader`,
        next: "start the machines that are down, or use --partial to back up the available data",
      });
  }
  return result;
}

function isUnavailable(error: unknown): boolean {
  return error instanceof ProblemError && ["no-quorum", "no-steward"].includes(error.problem.code);
}
