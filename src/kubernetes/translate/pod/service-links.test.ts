import { expect, test } from "bun:test";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { mainContainer } from "../../../model/deployment/template.ts";
import { entriesOf } from "../../../model/storage/config-set.ts";
import { templateHashOf } from "../../../wire/encoding/digest.ts";
import { keyOf, type KubernetesObject } from "../../object.ts";
import { openObjectStore } from "../../objects/object-store.ts";
import { object, placesOf, service, specOf, workload } from "../testing/objects.ts";

const db = service("ports: [{port: 5432}]", "db");
const onHost = {
  pod: "volumes: [{name: v, hostPath: {path: /tmp, type: Directory}}]",
  container: "image: web, volumeMounts: [{name: v, mountPath: /v}]",
};

function variablesOf({ template }: DeploymentSpec): Record<string, unknown> {
  const { envFrom, env } = mainContainer(template);
  return {
    ...Object.fromEntries(entriesOf(template, envFrom).map(({ name, text }) => [name, text])),
    ...env,
  };
}

test("a pod gets the variables of all Services, unless it disables them", () => {
  const headless = service("clusterIP: None", "peers");
  expect(variablesOf(specOf(workload(), db, headless))).toEqual({
    DB_SERVICE_HOST: "db",
    DB_SERVICE_PORT: "5432",
    DB_PORT: "tcp://db:5432",
    DB_PORT_5432_TCP: "tcp://db:5432",
    DB_PORT_5432_TCP_PROTO: "tcp",
    DB_PORT_5432_TCP_PORT: "5432",
    DB_PORT_5432_TCP_ADDR: "db",
  });
  expect(variablesOf(specOf(workload({ pod: "enableServiceLinks: false" }), db))).toEqual({});
});

test.each([
  ["env: [{name: DB_PORT, value: '1'}]", { DB_PORT: "1", DB_SERVICE_HOST: "db" }],
  ["envFrom: [{configMapRef: {name: conf}}]", { DB_PORT: "2", DB_SERVICE_HOST: "db" }],
  ["env: [{name: URL, value: $(DB_PORT)}]", { URL: "tcp://db:5432" }],
])("with %s, a pod has %j, and a Service does not change its hash", (container, expected) => {
  const objects = [workload({ container }), object("ConfigMap", "conf", "data: {DB_PORT: '2'}")] as const;
  const [before, after] = [specOf(...objects), specOf(...objects, db)];
  expect(variablesOf(after)).toMatchObject(expected);
  expect(templateHashOf(after.template)).toBe(templateHashOf(before.template));
});

test("an operator-only workload gets no variables that it does not mention, with a note", () => {
  expect(variablesOf(specOf(workload(onHost), db))).toEqual({});
  expect(placesOf("note", workload(onHost), db)).toContain(
    "deployment/web spec.template.spec.enableServiceLinks",
  );
});

test("too many Services cause warnings, and replace no pod", () => {
  const services = Array.from({ length: 150 }, (_, at) => service("", `s${at}`));
  expect(specOf(workload(), ...services)).toEqual(specOf(workload()));
  expect(placesOf("warning", workload(), ...services)).toEqual(
    expect.arrayContaining(["service/s0 ", "deployment/web spec.template.spec.enableServiceLinks"]),
  );
});

test("a new Service reaches the variables of a running workload, and replaces no pod", async () => {
  const node = await createMemoryNode();
  const client = new MusterClient(node.socketPath);
  const store = openObjectStore(client, console.error);
  await using _ = { [Symbol.asyncDispose]: () => store.close().finally(() => node.close()) };
  async function send(...objects: readonly KubernetesObject[]) {
    for (const one of objects) await store.write(keyOf(one), () => ({ object: one }));
    await store.flush("shop");
    const { templateHash, spec } = await client.inspect({ namespace: "shop", name: "web" });
    return { templateHash, variables: variablesOf(spec) };
  }
  const { templateHash, variables } = await send(db, workload());
  expect(variables).toMatchObject({ DB_SERVICE_HOST: "db" });
  expect(await send(service("", "cache"))).toMatchObject({
    templateHash,
    variables: { CACHE_SERVICE_HOST: "cache" },
  });
});
