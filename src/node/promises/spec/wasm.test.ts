import { expect, test } from "bun:test";
import { containerOf } from "../../../core/supervisor/testing/simulated-terms.ts";
import { withWasmSettings } from "./wasm.ts";

const shared = { layers: [], env: [], workingDirectory: "/", user: "" };
const spec = {
  ...{ ...shared, id: "c", labels: {}, hostname: "web-0" },
  ...{ args: ["/app.wasm"], cpuMillis: 0, memoryBytes: 0 },
};
const imageOf = (isWasm: boolean) => ({
  ...{ reference: "app", digest: "d", layers: [], sizeBytes: 0 },
  config: { ...shared, entrypoint: [], command: [], isWasm },
});

test("a Linux image may have a command that ends in .wasm, as for a script or binfmt_misc", () => {
  expect(withWasmSettings(spec, containerOf("app"), imageOf(false))).toEqual(spec);
});

test("a WebAssembly image is refused without a runtime that can run it", () => {
  expect(() => withWasmSettings(spec, containerOf("app"), imageOf(true))).toThrow("set runtime: wasm");
});
