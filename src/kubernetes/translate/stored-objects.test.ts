/** An object that an earlier release stored must not block its workload, even if an option that it ignored cannot be applied. */
import { expect, test } from "bun:test";
import type { KubernetesObject } from "../object.ts";
import { object, placesOf, service, workload } from "./testing/objects.ts";
import { ingress } from "./testing/routes.ts";
import { translate } from "./translate.ts";

function storedSpecOf(...objects: readonly KubernetesObject[]) {
  const compatibility = { isStored: () => true };
  const { workloads, diagnostics } = translate({ objects, compatibility });
  expect(diagnostics.filter(({ severity }) => severity === "error")).toEqual([]);
  return workloads[0]?.spec;
}

test("stored routes that are too large with CORS lose only that option, and new ones are refused", () => {
  const origins = Array.from({ length: 100 }, (_, at) => `https://shop-${at}.example.org`);
  const routes = [..."abcdefg"].map((name) => {
    const one = ingress(
      { path: `/${name}` },
      "enable-cors: 'true'",
      `cors-allow-origin: '${origins}'`,
      "limit-rps: '5'",
    );
    return { ...one, metadata: { ...one.metadata, name } };
  });
  const hostsOf = (count: number) =>
    JSON.stringify(storedSpecOf(workload(), service(), ...routes.slice(0, count))?.programs);
  expect(hostsOf(5).match(/cors/g)).toHaveLength(5);
  expect(
    hostsOf(7)
      .match(/cors|rateLimit/g)
      ?.slice(),
  ).toEqual(routes.map(() => "rateLimit"));
  expect(placesOf("error", workload(), service(), ...routes)).toContain("ingress/g spec");
});

test("a stored negative count is ignored", () => {
  const set = workload({
    kind: "StatefulSet",
    spec: "updateStrategy: {rollingUpdate: {maxUnavailable: -1}}",
  });
  expect(storedSpecOf(set)?.update?.maxUnavailable).toBe(1);
  const template = "{spec: {restartPolicy: Never, containers: [{name: main, image: app}]}}";
  const job = `completionMode: Indexed, completions: 2, backoffLimitPerIndex: 1, maxFailedIndexes: -1, template: ${template}`;
  const cron = workload({ kind: "CronJob", spec: `jobTemplate: {spec: {${job}}}` });
  expect(storedSpecOf(cron)?.job).not.toHaveProperty("failedCompletions");
});

test("a stored pull secret with too many registries is cut short", () => {
  const auths = Object.fromEntries(
    Array.from({ length: 1_100 }, (_, at) => [`r${at}.test`, { auth: btoa("a:b") }]),
  );
  const stringData = { ".dockerconfigjson": JSON.stringify({ auths }) };
  const secret = object("Secret", "pull", { type: "kubernetes.io/dockerconfigjson", stringData });
  const spec = storedSpecOf(workload({ pod: "imagePullSecrets: [{name: pull}]" }), secret);
  expect(spec?.template.ownConfigs).toHaveLength(128);
});
