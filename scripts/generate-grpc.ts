/**
 * Generates TypeScript from the .proto files of the gRPC adapters: `bun scripts/generate-grpc.ts`. The
 * generator is large and seldom needed, so it is installed from npm into a temporary directory.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import manifest from "../package.json" with { type: "json" };

const apis = ["runtimes/containerd", "csi"].map((name) =>
  join(import.meta.dir, "../src/adapters", name, "api"),
);
const work = mkdtempSync(join(tmpdir(), "muster-proto-"));
try {
  const dependencies = {
    "@bufbuild/buf": "1.76.0",
    "@bufbuild/protoc-gen-es": manifest.dependencies["@bufbuild/protobuf"],
  };
  writeFileSync(join(work, "package.json"), JSON.stringify({ dependencies }));
  const template = { version: "v2", plugins: [{ local: "protoc-gen-es", out: "out", opt: "target=ts" }] };
  for (const api of apis) {
    await Bun.$`bun install --silent && bun --bun run buf generate ${api} --template ${JSON.stringify(template)}`.cwd(
      work,
    );
    for (const name of readdirSync(join(work, "out"))) {
      const code = readFileSync(join(work, "out", name), "utf8")
        .replaceAll(/^ *(\/\*\*[^]*?\*\/|\/\/.*|\/\* eslint.*)\n/gm, "")
        .replaceAll(/\n\n(?= )/g, "\n");
      const header = `/** Code generated from ${name.replace("_pb.ts", ".proto")} by scripts/generate-grpc.ts. Do not edit. */`;
      writeFileSync(join(api, name.replace("_pb", ".generated")), `${header}\n${code.trimStart()}`);
    }
    await Bun.$`bun fmt --no-script ${api}`;
    rmSync(join(work, "out"), { recursive: true });
  }
} finally {
  rmSync(work, { recursive: true });
}
