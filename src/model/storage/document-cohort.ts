/**
 * A document as the spec of its cohort. `template.document` holds four fields, separated by newlines: the
 * name, the application, comma-separated flags, and the content. One checksum therefore covers all fields, and
 * recovery and the merging of lineages treat a document like any other spec.
 */
import type { DeploymentSpec } from "../deployment/spec.ts";
import { documentDigestOf } from "../deployment/template-document.ts";
import { singleContainer } from "../deployment/template.ts";
import { isDocument, type Document, type DocumentSpec, type DocumentView } from "./document.ts";

/** The hash never changes, so the cohort keeps no former versions. */
export const documentTemplateHash = "0".repeat(64);

const flagNames = ["secret", "byEditor"] as const;

/** The content of a secret document must already be sealed. */
export function cohortSpecOf(stored: DocumentSpec, cohortName: string): DeploymentSpec {
  const { namespace, name, application = "", content } = stored;
  const document = [
    name,
    application,
    flagNames.filter((flag) => stored[flag] === true).join(),
    content,
  ].join("\n");
  const template = { ...singleContainer({ image: "document" }), document };
  return { namespace, name: cohortName, replicas: 0, template };
}

/** The inverse of `cohortSpecOf`. Returns undefined if the spec holds no document. */
export function storedDocumentOf(spec: DeploymentSpec): Document | undefined {
  const { namespace, template } = spec;
  if (!isDocument(spec) || template.document === undefined) return undefined;
  const header = template.document.split("\n", 3);
  const [name = "", application = "", flags = ""] = header;
  return {
    namespace,
    name,
    ...(application === "" ? {} : { application }),
    ...(flags.includes("secret") ? { secret: true } : {}),
    ...(flags.includes("byEditor") ? { byEditor: true } : {}),
    etag: `"${documentDigestOf(template)}"`,
    content: template.document.slice(header.join("\n").length + 1),
  };
}

export function documentViewOf({ content: _content, ...view }: Document): DocumentView {
  return view;
}

/** Returns the field `documentName` of the cohort's record. */
export function documentNameField(spec: DeploymentSpec): { readonly documentName?: string } {
  const documentName = isDocument(spec) ? spec.template.document?.split("\n", 1)[0] : undefined;
  return documentName === undefined ? {} : { documentName };
}
