import { expect, test } from "bun:test";
import { defined } from "../../model/assert.ts";
import type { ReplicaTemplate } from "../../model/deployment/spec.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { decodeAs, encode } from "../encoding/codec.ts";
import { templateSchema } from "./template.ts";

const template = singleContainer({
  image: "busybox:1",
  entrypoint: ["/bin/sh"],
  command: ["-c", "true"],
  env: { A: "1" },
  workingDirectory: "/srv",
  user: "app",
  ports: [
    { container: 80, published: 0, protocol: "tcp" },
    { container: 53, protocol: "udp" },
  ],
  probes: {
    readiness: {
      action: { kind: "grpc", port: 80, service: "" },
      initialDelayMs: 0,
      periodMs: 1_000,
      timeoutMs: 1_000,
      successThreshold: 1,
      failureThreshold: 3,
    },
  },
  preStop: { kind: "exec", command: ["/bin/bye"] },
  stopSignal: "SIGQUIT",
  stdin: true,
  terminal: true,
  mounts: [
    { kind: "volume", volume: "data", target: "/data", readOnly: false },
    { kind: "tmpfs", target: "/run", sizeBytes: 0 },
  ],
  files: [{ path: "/etc/app.conf", content: "x", mode: 0o644 }],
});

function read(value: unknown): ReplicaTemplate {
  return decodeAs(templateSchema, encode(value));
}

test("a template round-trips with all its fields and re-encodes to the same bytes", () => {
  const once = read(template);
  expect(once).toEqual(template);
  expect(encode(read(once))).toEqual(encode(once));
});

test("unknown fields from a newer release are dropped, and its larger limits are accepted", () => {
  const container = defined(template.containers[0], "the container");
  const newer = {
    ...template,
    newField: { deep: true },
    containers: [
      {
        ...container,
        gpus: 1,
        resources: { ...container.resources, pids: 2 ** 40, swapBytes: 1 },
        ports: [{ container: 80, protocol: "tcp", name: "web" }],
      },
    ],
  };
  expect(read(newer)).toEqual({
    ...template,
    containers: [
      {
        ...container,
        resources: { ...container.resources, pids: 2 ** 40 },
        ports: [{ container: 80, protocol: "tcp" }],
      },
    ],
  });
});

test.each([
  ["a template without containers", { ...template, containers: [] }],
  ["an invalid port", singleContainer({ image: "a", ports: [{ container: 0, protocol: "tcp" }] })],
  ["a relative path", singleContainer({ image: "a", workingDirectory: "srv" })],
])("%s is refused", (_what, value) => {
  expect(() => read(value)).toThrow("message does not match its schema");
});
