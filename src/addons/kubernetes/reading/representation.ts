/** The forms that a client can ask for with `Accept`: objects, their metadata, or a Table. */
import type { KubernetesObject } from "../../../kubernetes/object.ts";
import type { Resource } from "../../../kubernetes/resources.ts";
import { StatusError } from "../status-error.ts";
import { columnsOf } from "./tables/columns.ts";

export interface Representation {
  one(object: KubernetesObject): object;
  list(objects: readonly KubernetesObject[], resourceVersion: string | undefined): object;
  bookmark(metadata: object): object;
}

export function representationOf(resource: Resource, { headers, url }: Request): Representation {
  const accepted =
    headers
      .get("accept")
      ?.split(",")
      .find((type) => /^\s*(application\/json|\*\/\*)/.test(type)) ?? "";
  const apiVersion = `meta.k8s.io/${accepted.includes("v=v1beta1") ? "v1beta1" : "v1"}`;
  const partialType = { apiVersion, kind: "PartialObjectMetadata" };
  const partial = ({ metadata }: KubernetesObject): object => ({ ...partialType, metadata });
  if (accepted.includes("as=PartialObjectMetadata")) return asItems(partialType, partial);
  if (!accepted.includes("as=Table")) return asItems(resource, (object) => object);

  const included = new URL(url).searchParams.get("includeObject") || "Metadata";
  if (!["None", "Metadata", "Object"].includes(included))
    throw new StatusError("BadRequest", "includeObject must be None, Metadata or Object");
  const columns = columnsOf(resource);
  const columnDefinitions = columns.map(({ name, type, priority }) => ({
    name,
    type,
    format: name === "Name" ? "name" : "",
    description: "",
    priority,
  }));
  const table = (objects: readonly KubernetesObject[], metadata: object): object => {
    const nowMs = Date.now();
    const rows = objects.map((object) => ({
      cells: columns.map(({ cell }) => cell(object, nowMs)),
      object: included === "None" ? null : included === "Object" ? object : partial(object),
    }));
    return { apiVersion, kind: "Table", metadata, columnDefinitions, rows };
  };
  return {
    one: (object) => table([object], { resourceVersion: object.metadata.resourceVersion }),
    list: (objects, resourceVersion) => table(objects, { resourceVersion }),
    bookmark: (metadata) => ({
      ...table([], metadata),
      rows: [{ cells: columns.map(() => null), object: { ...partialType, metadata } }],
    }),
  };
}

function asItems(
  { apiVersion, kind }: Pick<Resource, "apiVersion" | "kind">,
  one: Representation["one"],
): Representation {
  return {
    one,
    list: (objects, resourceVersion) => ({
      apiVersion,
      kind: `${kind}List`,
      metadata: { resourceVersion },
      items: objects.map(one),
    }),
    bookmark: (metadata) => ({ apiVersion, kind, metadata }),
  };
}
