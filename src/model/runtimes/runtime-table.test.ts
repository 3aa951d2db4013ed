import { expect, test } from "bun:test";
import { requestOf, singleContainer } from "../deployment/template.ts";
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
  ["runsc", false],
  ["youki", true],
  ["/usr/bin/docker", true],
  ["vm", false],
  ["wasm", false],
  ["docker", false],
  ["containerd", false],
  ["io.containerd.kata.v2", true],
])("the runtime %s is restricted to operators: %p", (runtime, isRestricted) => {
  const spec = specOf(runtime);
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
