/** The errors of requests for documents. */
import { withUnknownOutcome, type Problem } from "../../model/problems/problem.ts";
import { formatDocument, documentsMax, type DocumentKey } from "../../model/storage/document.ts";

export function noDocument(key: DocumentKey): Problem {
  return { code: "not-found", message: `${formatDocument(key)} does not exist` };
}

export function documentExists(key: DocumentKey): Problem {
  return { code: "already-exists", message: `${formatDocument(key)} already exists` };
}

export function documentChanged(key: DocumentKey): Problem {
  return {
    code: "changed",
    message: `${formatDocument(key)} was changed or deleted since it was read`,
    next: "read it again, and repeat the change",
  };
}

export function unknownDocument(key: DocumentKey, silent: readonly string[]): Problem {
  return {
    code: "no-quorum",
    message: `cannot determine whether ${formatDocument(key)} exists: its directory nodes cannot be reached (${silent.join(", ")})`,
    next: "retry from another node, or when the listed nodes respond",
  };
}

export function unavailableDocument(key: DocumentKey, voters: readonly string[]): Problem {
  return {
    code: "no-steward",
    message: `${formatDocument(key)} is unavailable: no node that stores it responds (${voters.join(", ")})`,
    next: "start one of these machines; if they are lost permanently, delete the document",
  };
}

export function unconfirmedWrite(key: DocumentKey, voters: readonly string[], mayBeDone: boolean): Problem {
  const problem: Problem = {
    code: "no-steward",
    message: `${formatDocument(key)} has no leader among ${voters.join(", ")}`,
    next: `check that these machines are up, and ${mayBeDone ? "read the document before you " : ""}try again`,
  };
  return mayBeDone ? withUnknownOutcome(problem) : problem;
}

export function damagedDocument(key: DocumentKey): Problem {
  return {
    code: "internal",
    message: `the content of ${formatDocument(key)} is damaged`,
    next: "write the document again, or delete it",
  };
}

export function tooManyDocuments(key: DocumentKey): Problem {
  return {
    code: "over-quota",
    message: `${formatDocument(key)} was not created: its namespace has ${documentsMax} documents, which is the limit`,
    next: "delete unused documents, or use another namespace",
  };
}
