import { expect, test } from "bun:test";
import type { KubernetesObject } from "../object.ts";
import { assignPorts, publishedPortsOf } from "./node-ports.ts";
import { service, specOf, workload } from "./testing/objects.ts";

const balancer = service("type: LoadBalancer");
const assigned = assignPorts(balancer, undefined, () => false).service;
const portsOf = (one: KubernetesObject): number[] => publishedPortsOf(one).map(({ port }) => port);
const [nodePort = 0] = portsOf(assigned);

test("recording free ports does not change the spec", () => {
  expect(nodePort).toBeWithin(30_000, 32_768);
  expect(specOf(workload(), assigned)).toEqual(specOf(workload(), balancer));
});

test("a Service keeps its own ports", () => {
  expect(assignPorts(balancer, assigned, () => true)).toEqual({ service: assigned, diagnostics: [] });
});

test("taken ports are avoided, also after they become free", () => {
  const first = assignPorts(balancer, undefined, (port) => port === 80 || port === nodePort);
  expect(portsOf(first.service)).toEqual([nodePort + 1]);
  expect(first.diagnostics[0]?.message).toEndWith(`node port ${nodePort + 1}`);
  expect(assignPorts(balancer, first.service, () => false)).toEqual(first);
});

test("a change to ClusterIP releases the ports", () => {
  const changed = { ...assigned, spec: { ...Object(assigned["spec"]), type: "ClusterIP" } };
  expect(JSON.stringify(assignPorts(changed, assigned, () => false).service)).not.toMatch(
    /nodePort|published/,
  );
});

test("a taken nodePort and an exhausted range are errors", () => {
  const explicit = service("type: NodePort, ports: [{port: 80, nodePort: 30080}]");
  for (const one of [explicit, balancer])
    expect(assignPorts(one, undefined, () => true).diagnostics).toMatchObject([{ severity: "error" }]);
});
