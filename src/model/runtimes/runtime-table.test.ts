import { expect, test } from "bun:test";
import { requestOf, singleContainer } from "../deployment/template.ts";
import { protocolOfSpec } from "../fleet/protocol.ts";
import { machineAccessOf } from "../permissions/machine-access.ts";
import { demandOf, limitsOf } from "../quota/quota.ts";
import { runtimeLabels } from "./advertised.ts";
import { vmMemoryBytesDefault, vmOverhead } from "./vm.ts";

const specOf = (runtime: string) => ({
  namespace: "default",
  name: "web",
  replicas: 1,
  template: singleContainer({ image: "web" }, { runtime }),
});

test.each([
  ["runsc", 4, false],
  ["youki", 4, true],
  ["/usr/bin/docker", 4, true],
  ["vm", 4, false],
  ["wasm", 4, false],
  ["docker", 4, false],
  ["containerd", 4, false],
  ["io.containerd.kata.v2", 4, true],
])("the runtime %s needs protocol %d (operators only: %p)", (runtime, protocol, isRestricted) => {
  const spec = specOf(runtime);
  expect(protocolOfSpec(spec)).toBe(protocol);
  expect(machineAccessOf(spec.template)).toEqual(isRestricted ? ["runtime"] : []);
});

test("a VM without a memory limit reserves the default and its overhead, also in a quota", () => {
  const { template } = specOf("vm");
  const memoryBytes = vmMemoryBytesDefault + vmOverhead.guestBytes + vmOverhead.qemuBytes;
  expect(requestOf(template)).toEqual({ cpuMillis: 0, memoryBytes });
  expect(limitsOf(template)).toEqual({ cpuMillis: 0, memoryBytes, unlimited: ["cpuMillis"] });
});

test("a quota counts a VM on every node, even if the VM demands KVM", () => {
  const { place } = demandOf({ ...specOf("vm"), place: { everywhere: true, on: ["gpu", "kvm"] } });
  expect(place?.on).toEqual(["gpu"]);
});

test("the gossiped bits keep their positions", () => {
  expect(runtimeLabels.join()).toStartWith(
    "kvm,emulated,runc,crun,runsc,process,vm,unikernel,containerd,docker,wasm",
  );
});
