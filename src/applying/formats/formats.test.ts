/** Tests the detection of formats, and the reading of Kubernetes files. */
import { expect, test } from "bun:test";
import { parse } from "yaml";
import { ProblemError } from "../../model/problems/problem.ts";
import type { Declared } from "../declared.ts";
import { readDeclarations } from "../files.ts";
import { formatMessage } from "../resolved.ts";
import { deployment, fileOf, object } from "../testing/kubernetes-files.ts";

type Files = Readonly<Record<string, string | Uint8Array<ArrayBuffer>>>;

const read = (files: Files): Promise<Declared> =>
  readDeclarations(
    Object.entries(files).map(([file, text]) => ({ file, open: () => new Blob([text]).stream() })),
    { signal: new AbortController().signal },
  );

const namesIn = ({ kubernetes }: Declared): unknown =>
  kubernetes?.objects.map((one) => one.object.metadata.name);

const [a, b] = [object("ConfigMap", "a", "data:\n  services: |\n    é\n    two"), object("ConfigMap", "b")];
const both = fileOf(a, b);
const items: readonly object[] = [parse(a), parse(b)];

test.each(
  Object.entries({
    "empty documents": fileOf("", a, "# nothing", "null", "{}", b, ""),
    "a byte-order mark and CRLF": `\ufeff${both.replaceAll("\n", "\r\n")}`,
    "UTF-16": Buffer.from(`\ufeff${both}`, "utf16le"),
    indentation: both.replaceAll(/^(?!---)/gm, "  "),
    "concatenated JSON": items.map((item) => JSON.stringify(item, undefined, "\t")).join("\n"),
    "a List": JSON.stringify({ apiVersion: "v1", kind: "List", items }),
    "a typed list": JSON.stringify({
      apiVersion: "v1",
      kind: "ConfigMapList",
      items: items.map((item) => ({ ...item, apiVersion: undefined, kind: undefined })),
    }),
    "a server's metadata": both.replace(
      "name: a",
      "name: a, uid: u, resourceVersion: '7', creationTimestamp: 2020-01-01T00:00:00Z",
    ),
    "a repeated object": fileOf(a, b, a),
  }),
)("a file with %s gives the same objects", async (_name, text) => {
  const [plain, other] = [await read({ f: both }), await read({ f: text })].map(({ kubernetes }) => [
    kubernetes?.objects.map((one) => one.object),
    kubernetes?.messages,
  ]);
  expect(other).toEqual(plain);
});

test("one apply reads all three formats", async () => {
  const declared = await read({
    k: both,
    blank: "---\n# Source: x\n",
    own: JSON.stringify({ name: "own", image: "web", files: [{ path: "/k", content: both }] }),
    compose: "name: p\nservices: {db: {image: web}}",
  });
  expect([declared.declarations.map(({ spec }) => spec.name), namesIn(declared)]).toEqual([
    ["own", "db"],
    ["a", "b"],
  ]);
});

test("the last of two different objects or keys wins, with a message", async () => {
  const { kubernetes } = await read({ f: b, g: `${b}data: {x: one, x: two}` });
  expect(kubernetes?.objects).toMatchObject([{ object: { data: { x: "two" } } }]);
  expect(kubernetes?.messages.map(formatMessage)).toEqual([
    "g:4:16: data.x: duplicate key; the last value is used",
    "g:3:12: metadata.name: configmap/b is declared again, which replaces the declaration at f:1:1",
  ]);
});

test("only install hooks are applied, and an exported pod is left to its owner", async () => {
  const pod = (metadata: string): string =>
    object("Pod", metadata, "spec: {containers: [{name: c, image: web}]}");
  const hooks = ["test", "test-success", "pre-delete", "post-upgrade", "pre-upgrade, pre-install"].map(
    (events, at) => pod(`h${at}, annotations: {helm.sh/hook: "${events}"}`),
  );
  const declared = await read({
    f: fileOf(...hooks, deployment("web"), pod("web-1, ownerReferences: [{kind: Deployment, name: web}]")),
  });
  expect(namesIn(declared)).toEqual(["h4", "web"]);
  expect(declared.kubernetes?.messages).toHaveLength(6);
});

test.each<[RegExp, Files]>([
  [
    /^k\/kustomization.yaml:1 .*kustomize build k \|/,
    { "k/kustomization.yaml": "resources: []", p: "- op: add" },
  ],
  [
    /^c\/Chart.yaml:1 .*helm template NAME c \|/,
    { "c/Chart.yaml": "apiVersion: v2", "c/values.yaml": "image: {}" },
  ],
  [/^f:1 .*unrendered template/, { f: `{{- if .Values.on }}\n${b}{{- end }}` }],
  [/^f:12 .*unrendered template/, { f: deployment("web", "workingDir: {{ dir }}") }],
  [/^f:12 .*did you mean command/, { f: deployment("web", "comand: [x]") }],
  [/^f:5 .*string/, { f: `${b}data:\n  debug: yes` }],
  [/^f:6 .*its own file/, { f: fileOf(b, "name: x\nimage: web") }],
  [/^f:1 .*no object/, { f: "apiVersion: v1\nkind: List\nitems: []" }],
])("a refusal has one error, which matches %p", async (pattern, files) => {
  const error = await read(files).catch((thrown: unknown) => thrown);
  const places = error instanceof ProblemError ? error.problem.places : [];
  expect(places?.map(({ file, line, message }) => `${file}:${line} ${message}`)).toEqual([
    expect.stringMatching(pattern),
  ]);
});
