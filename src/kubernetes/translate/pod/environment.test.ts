import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { expander } from "../../../model/container/expansion.ts";
import { containerOf, object, placesOf, specOf, workload } from "../testing/objects.ts";
import { translate } from "../translate.ts";
import { rounds, runSeed } from "../../../../test/rounds.ts";
import { entriesOf } from "../../../model/storage/config-set.ts";
import { mainContainer } from "../../../model/deployment/template.ts";
import { templateHashOf } from "../../../wire/encoding/digest.ts";

const password = "hunter$$2$(A)";
const secret = object("Secret", "login", { stringData: { S: password } });

test("translation and expansion on the node equal an expansion in the order of env", async () => {
  const text = fc
    .array(fc.constantFrom("$", "$$", "(", ")", "x", "$(A)", "$(B)", "$(S)", "$(MUSTER_NODE)"), {
      maxLength: 5,
    })
    .map((parts) => parts.join(""));
  const variables = fc.array(fc.record({ name: fc.constantFrom("A", "B", "S"), value: text }), {
    maxLength: 4,
  });
  const expand = (source: string, values: ReadonlyMap<string, string>): string =>
    expander((name) => (values.has(name) ? { text: values.get(name) ?? "", isSecret: false } : undefined))(
      source,
      "",
    ).text;
  const property = fc.property(variables, text, (env, argument) => {
    const expected = new Map([["S", password]]);
    for (const { name, value } of env) expected.set(name, expand(value, expected));
    const fields = `envFrom: [{secretRef: {name: login}}], env: ${JSON.stringify(env)}, args: ["${argument}"]`;
    const { template } = specOf(workload({ container: fields }), secret);
    const container = mainContainer(template);
    const entries = entriesOf(template, container.envFrom);
    const known = new Map([["MUSTER_NODE", "n1"]]);
    for (const { name, from } of entries) if (from !== undefined) known.set(name, password);
    const ofSet = new Map(
      entries.map(({ name, text }) => [name, text === undefined ? password : expand(text, known)]),
    );
    const onNode = (value: unknown): unknown =>
      typeof value === "string" && container.expand ? expand(value, new Map([...known, ...ofSet])) : value;
    for (const [name, value] of expected) expect(onNode(container.env[name]) ?? ofSet.get(name)).toBe(value);
    expect(onNode(container.command?.[0])).toBe(expand(argument, expected));
    expect(JSON.stringify([container, entries])).not.toContain("hunter");
    const other = object("Secret", "login", "stringData: {A: a, B: b}");
    expect(templateHashOf(specOf(workload({ container: fields }), other).template)).toBe(
      templateHashOf(template),
    );
  });
  await fc.assert(property, { seed: runSeed, numRuns: rounds(60, 300) });
});

test("a Secret's value is a secret config, and a ConfigMap's value is literal", () => {
  const container = "envFrom: [{secretRef: {name: login}}, {prefix: X_, configMapRef: {name: conf}}]";
  const { template } = specOf(
    workload({ container }),
    secret,
    object("ConfigMap", "conf", 'data: {A: "$(S)\\n"}'),
  );
  expect(template.ownConfigs).toMatchObject([{ content: password, secret: true }]);
  expect(template.configSets?.[0]?.entries).toEqual([
    { name: "S", from: template.ownConfigs?.[0]?.name ?? "" },
    { name: "X_A", text: "$$(S)\n" },
  ]);
});

test.each([
  ["fieldRef: {fieldPath: metadata.name}", "web-$(MUSTER_REPLICA)"],
  ["fieldRef: {fieldPath: metadata.namespace}", "shop"],
  [`fieldRef: {fieldPath: "metadata.labels['app']"}`, "web"],
  ["fieldRef: {fieldPath: status.podIP}", "$(MUSTER_ADDRESS)"],
  ["resourceFieldRef: {resource: limits.cpu}", "2"],
  ["resourceFieldRef: {resource: requests.cpu, divisor: 1m}", "1500"],
])("%s gives %s", (source, expected) => {
  const container = `resources: {limits: {cpu: 1.5}}, env: [{name: A, valueFrom: {${source}}}]`;
  expect(containerOf({ container }).env["A"]).toBe(expected);
});

test("an indexed Job gets its completion index", () => {
  expect(containerOf({ kind: "Job", spec: "completionMode: Indexed" })).toMatchObject({
    expand: true,
    env: { JOB_COMPLETION_INDEX: "$(MUSTER_REPLICA)" },
  });
});

test("required objects and keys are missing, and optional ones are not", () => {
  const container = `envFrom: [{configMapRef: {name: a}}, {configMapRef: {name: b, optional: true}}],
    env: [{name: A, valueFrom: {secretKeyRef: {name: login, key: constructor}}}]`;
  expect(translate({ objects: [workload({ container }), secret] }).workloads[0]?.missing).toEqual([
    "configmap/a",
    "key constructor of secret/login",
  ]);
});

test("references that double a value again and again are refused", () => {
  const container = `env: [{name: A, value: x}${', {name: A, value: "$(A)$(A)"}'.repeat(60)}]`;
  expect(placesOf("error", workload({ kind: "Pod", container }))).toEqual([
    "pod/web spec.containers[0].env[16].value",
  ]);
});

test("Service variables and names of other namespaces get a note", () => {
  const container =
    'args: [db.shop.svc, db.blog.svc.cluster.local, "$(DB_SERVICE_HOST)", kubernetes.default.svc]';
  expect(
    placesOf(
      "note",
      workload({ kind: "Pod", container }),
      object("ConfigMap", "conf", "data: {url: db.blog.svc}"),
    ),
  ).toEqual([
    "configmap/conf data.url",
    "pod/web spec.containers[0].args[1]",
    "pod/web spec.containers[0].args[2]",
  ]);
});

test("a container gets the variables of a Service that it mentions, which replace no pod", () => {
  const client = workload({ container: 'args: ["connect $MY_DB_SERVICE_HOST"]' });
  const db = object("Service", "my-db", "spec: {ports: [{name: sql, port: 5432}]}");
  const [changed] = translate({ objects: [client, db], changed: [db] }).workloads;
  const { template } = changed?.spec ?? specOf(client);
  expect(entriesOf(template, mainContainer(template).envFrom ?? "")).toEqual(
    expect.arrayContaining([
      { name: "MY_DB_SERVICE_HOST", text: "my-db" },
      { name: "MY_DB_SERVICE_PORT_SQL", text: "5432" },
    ]),
  );
  expect(templateHashOf(template)).toBe(templateHashOf(specOf(client).template));
});
