/** Muster's type table, defaults, validation, patches and protobuf decoder, compared with kube-apiserver. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { generateTable, tableFile } from "../../scripts/generate-kubernetes-types.ts";
import type { KubernetesObject } from "../../src/kubernetes/object.ts";
import { jsonPatch } from "../../src/kubernetes/patch/json-patch.ts";
import { mergePatch } from "../../src/kubernetes/patch/merge-patch.ts";
import { serverSideApply } from "../../src/kubernetes/patch/server-side-apply.ts";
import { strategicPatch } from "../../src/kubernetes/patch/strategic-patch.ts";
import { decodeProtobuf } from "../../src/kubernetes/schema/protobuf.ts";
import {
  deployment,
  inContainer,
  inPod,
  service,
  valid,
} from "../../src/kubernetes/schema/testing/objects.ts";
import { invalidObjects } from "../../src/kubernetes/schema/testing/invalid-objects.ts";
import { compare, compareUpgrades, pathOf, renamed, sendPatch } from "../kubernetes/patch-comparison.ts";
import { type ReferenceServer, startReferenceServer } from "../kubernetes/reference-server.ts";
import { parseManifests } from "../kubernetes/upgrades.ts";
import { canRun } from "./machine-needs.ts";

const manifests = parseManifests(
  await Bun.file(new URL("../kubernetes/testdata/upgrades.yaml", import.meta.url)).text(),
);
const equal = { outcome: "equal", detail: "" } as const;
const variables = (names: string) => [...names].map((name) => ({ name, value: "1" }));
const web = deployment({
  env: variables("ABC"),
  ports: [{ containerPort: 80 }],
  readinessProbe: { httpGet: { port: 80 } },
});
const container = "/spec/template/spec/containers/0";

const patchers = { json: jsonPatch, merge: mergePatch, "strategic-merge": strategicPatch };
const patches: [title: string, type: keyof typeof patchers, object: KubernetesObject, patch: unknown][] = [
  [
    "replaces a default",
    "json",
    web,
    [{ op: "replace", path: "/spec/strategy/rollingUpdate/maxSurge", value: 3 }],
  ],
  ["removes a default", "json", web, [{ op: "remove", path: `${container}/ports/0/protocol` }]],
  ["replaces an absent field", "json", web, [{ op: "replace", path: `${container}/args`, value: ["a"] }]],
  ["tests an absent field", "json", web, [{ op: "test", path: `${container}/args`, value: null }]],
  [
    "copies a probe",
    "json",
    web,
    [{ op: "copy", from: `${container}/readinessProbe`, path: `${container}/livenessProbe` }],
  ],
  ["moves an item", "json", web, [{ op: "move", from: `${container}/env/0`, path: `${container}/env/-` }]],
  [
    "changes a port with a default target",
    "json",
    service(),
    [{ op: "replace", path: "/spec/ports/0/port", value: 81 }],
  ],
  ["replaces a list", "merge", web, inContainer({ image: "web" })],
  ["adds and changes items", "strategic-merge", web, inContainer({ env: variables("DB") })],
  [
    "only orders items",
    "strategic-merge",
    web,
    inContainer({ "$setElementOrder/env": [{ name: "C" }, { name: "A" }] }),
  ],
  ["deletes an item", "strategic-merge", web, inContainer({ env: [{ name: "B", $patch: "delete" }] })],
  [
    "replaces a list",
    "strategic-merge",
    web,
    inContainer({ env: [{ $patch: "replace" }, ...variables("D")] }),
  ],
  [
    "replaces a map",
    "strategic-merge",
    web,
    inPod({ $patch: "replace", containers: [{ name: "new", image: "new" }] }),
  ],
  ["deletes a map", "strategic-merge", web, { spec: { strategy: { $patch: "delete" } } }],
  ["changes a protocol", "strategic-merge", service(), { spec: { ports: [{ port: 80, protocol: "UDP" }] } }],
];

describe.skipIf(!canRun("the comparisons with kube-apiserver", ["kube-apiserver", "etcd", "kubectl"]))(
  "compared with kube-apiserver",
  () => {
    let server: ReferenceServer;
    let created = 0;
    beforeAll(async () => {
      server = await startReferenceServer();
    });
    afterAll(() => server?.[Symbol.asyncDispose]());

    async function create(
      manifest: KubernetesObject,
    ): Promise<{ object: KubernetesObject; response: unknown }> {
      const object = valid(renamed(manifest, `object-${++created}`));
      return { object, response: await sendPatch(server, object, "apply", object) };
    }

    test("the type table is current", async () => {
      expect(await Bun.file(tableFile).text()).toBe(await generateTable(server));
    });

    test("an install, an upgrade and its rollback give the same objects in all three ways", async () => {
      const upgrades = manifests.flatMap((after, index) => {
        const before = manifests[index - 1];
        return before?.kind === after.kind ? [{ label: after.kind, before, after }] : [];
      });
      const comparisons = await compareUpgrades(server, upgrades, "upgrade");
      expect(comparisons.filter(({ outcome }) => outcome !== "equal")).toEqual([]);
      expect(comparisons).toHaveLength((manifests.length / 2) * 9);
    });

    test.each(patches)("a patch that %s gives the same object (%s)", async (_, type, manifest, patch) => {
      const { object } = await create(manifest);
      expect(
        compare(valid(patchers[type](object, patch)), await sendPatch(server, object, type, patch)),
      ).toEqual(equal);
    });

    test("two managers and a patch share an object in the same way", async () => {
      const { object } = await create(deployment({ env: variables("ABC"), workingDir: "/a", tty: true }));
      const patch = inContainer({ workingDir: "/b", env: variables("P") });
      await sendPatch(server, object, "strategic-merge", patch, "editor");
      let record = {
        ...serverSideApply(undefined, object, "helm"),
        object: valid(strategicPatch(object, patch)),
      };
      for (const [manager, names] of [
        ["other", "XBY"],
        ["helm", "DCA"],
        ["other", "Y"],
        ["helm", ""],
      ] as const) {
        const sent = valid(renamed(deployment({ env: variables(names) }), object.metadata.name));
        record = serverSideApply(record, sent, manager);
        expect(compare(record.object, await sendPatch(server, sent, "apply", sent, manager))).toEqual(equal);
      }
    });

    test("an object's protobuf form decodes to its JSON form", async () => {
      for (const manifest of manifests) {
        const { object, response } = await create(manifest);
        const encoded = await server.fetch(pathOf(object), {
          headers: { accept: "application/vnd.kubernetes.protobuf" },
        });
        expect(compare(valid(decodeProtobuf(await encoded.bytes())), response)).toEqual(equal);
      }
    });

    test("the invalid objects of the unit tests are refused there too", async () => {
      for (const [path, object] of invalidObjects) {
        const collection = pathOf(renamed(object, "")).slice(0, -1);
        const headers = { "content-type": "application/json" };
        const { status } = await server.fetch(`${collection}?dryRun=All`, {
          method: "POST",
          headers,
          body: JSON.stringify(object),
        });
        expect(status, path).toBeOneOf([400, 422]);
      }
    });
  },
);
