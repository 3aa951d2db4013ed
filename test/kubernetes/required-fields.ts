/** Checks objects against the required fields in the OpenAPI schema of the real kube-apiserver. */
import type { KubernetesObject } from "../../src/kubernetes/object.ts";
import { isMap } from "../../src/model/is-map.ts";
import { startReferenceServer } from "./reference-server.ts";

interface Schema {
  readonly $ref?: string;
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly items?: Schema;
  readonly "x-kubernetes-group-version-kind"?: readonly Record<"group" | "version" | "kind", string>[];
}

/** Returns the paths of the missing fields. */
export async function missingFields(objects: readonly KubernetesObject[]): Promise<readonly string[]> {
  await using server = await startReferenceServer();
  const { definitions }: { definitions: Record<string, Schema> } = JSON.parse(
    await (await server.fetch("/openapi/v2")).text(),
  );
  function check(value: unknown, schema: Schema | undefined, path: string): readonly string[] {
    if (schema?.$ref) return check(value, definitions[schema.$ref.replace("#/definitions/", "")], path);
    if (Array.isArray(value)) return value.flatMap((item) => check(item, schema?.items, `${path}[]`));
    if (!isMap(value)) return [];
    return [
      ...(schema?.required ?? [])
        .filter((key) => (value[key] ?? null) === null)
        .map((key) => `${path}.${key}`),
      ...Object.entries(value).flatMap(([key, one]) =>
        check(one, schema?.properties?.[key], `${path}.${key}`),
      ),
    ];
  }
  const paths = objects.flatMap((object) => {
    const schema = Object.values(definitions).find((one) =>
      one["x-kubernetes-group-version-kind"]?.some(
        ({ group, version, kind }) =>
          kind === object.kind && (group ? `${group}/${version}` : version) === object.apiVersion,
      ),
    );
    return schema === undefined ? `the schema of ${object.kind}` : check(object, schema, object.kind);
  });
  return [...new Set(paths)];
}
