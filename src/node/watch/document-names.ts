/**
 * Translation of document names for one watch client. The state machine and the directory know a document
 * only by the name of its cohort, which is a digest.
 */
import { isDocumentCohort, namespaceIn } from "../../core/watch/protocol.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { Versions, WatchLine } from "../../model/watch/stream.ts";
import { documentCohortName } from "../../wire/encoding/digest.ts";

export class DocumentNames {
  /** The client's versions, by cohort name. */
  readonly have: Record<string, string> = {};
  readonly #byCohort = new Map<string, string>();

  constructor(have: Versions = {}) {
    for (const [name, version] of Object.entries(have)) {
      const namespace = namespaceIn(name);
      const cohort = `${namespace}/${documentCohortName(name.slice(namespace.length + 1))}`;
      this.have[cohort] = version;
      this.#byCohort.set(cohort, name);
    }
  }

  translate(line: WatchLine): WatchLine {
    const nameOf = (cohort: string): string => this.#byCohort.get(cohort) ?? cohort;
    if ("synced" in line)
      return {
        ...line,
        unsure: line.unsure.filter((name) => !isDocumentCohort(name)),
        unsureDocuments: line.unsure.filter(isDocumentCohort).map(nameOf).toSorted(),
      };
    if (!("document" in line)) return line;
    if ("is" in line) this.#byCohort.set(line.document, deploymentName(line.is));
    const document = nameOf(line.document);
    if ("gone" in line) this.#byCohort.delete(line.document);
    return { ...line, document };
  }
}
