/**
 * A document as the spec of its cohort. `template.document` holds four fields, separated by newlines: the
 * name, the application, comma-separated flags, and the content. One checksum therefore covers all fields, and
 * recovery and the merging of lineages treat a document like any other spec.
 */
import type { DeploymentSpec } from "../deployment/spec.ts";
import { documentDigestOf } from "../deployment/template-document.ts";
import { singleContainer } from "../deployment/template.ts";
import { isDocument, type Document, type DocumentSpec, type DocumentView } from "./document.ts";
import type { DeploymentEndpoints } from "../network/endpoints.ts";

/** The hash never changes, so the cohort keeps no former versions. */
export const documentTemplateHash = "0".repeat(64);

const flagNames = ["secret", "byEditor"] as const;

/** The content of a secret document must already be sealed. */
export function cohortSpecOf(stored: DocumentSpec, cohortName: string): DeploymentSpec {
  const { namespace, name, application = "", content, alias } = stored;
  // `storedDocumentOf` searches the flags for substrings, so the alias is in upper case.
  const aliasFlag = alias === undefined ? [] : [`@${alias.toUpperCase()}`];
  const document = [
    name,
    application,
    [...flagNames.filter((flag) => stored[flag] === true), ...aliasFlag].join(),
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
  const alias = /@([^,]+)/.exec(flags)?.[1]?.toLowerCase();
  return {
    namespace,
    name,
    ...(application === "" ? {} : { application }),
    ...(flags.includes("secret") ? { secret: true } : {}),
    ...(flags.includes("byEditor") ? { byEditor: true } : {}),
    ...(alias === undefined ? {} : { alias }),
    etag: `"${documentDigestOf(template)}"`,
    content: template.document.slice(header.join("\n").length + 1),
  };
}

/** Returns the fields with which a document's cohort announces its alias. */
export function documentAliasFields(
  spec: DeploymentSpec,
): Pick<DeploymentEndpoints, "aliasMaps" | "canonicalName"> {
  const [name, canonicalName] = storedDocumentOf(spec)?.alias?.split("=") ?? [];
  return name === undefined ? {} : { aliasMaps: [{ name }], ...(canonicalName && { canonicalName }) };
}

export function documentViewOf({ content: _content, ...view }: Document): DocumentView {
  return view;
}

/** Returns the field `documentName` of the cohort's record. */
export function documentNameField(spec: DeploymentSpec): { readonly documentName?: string } {
  const documentName = isDocument(spec) ? spec.template.document?.split("\n", 1)[0] : undefined;
  return documentName === undefined ? {} : { documentName };
}
