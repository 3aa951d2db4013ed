import { expect, test } from "bun:test";
import { containerOf, replicaOf, simulatedTerms } from "../../../core/supervisor/testing/simulated-terms.ts";
import type { Image } from "../../../model/images/image.ts";
import type { ContainerSpec } from "../../../ports/container-runtime.ts";
import { containerSpecOf } from "./container-spec.ts";

const plain = { env: [], workingDirectory: "", user: "" };

function specOf(image: Pick<Image["config"], "entrypoint" | "command">, given: object): ContainerSpec {
  const template = containerOf("web", given);
  const terms = simulatedTerms(1, 0, replicaOf([template]));
  const place = {
    run: { id: "c", attempt: 1, template },
    addresses: [],
    volumes: new Map<string, string>(),
    machineName: "n1",
  };
  const found = { reference: "web:1", digest: "", layers: [], sizeBytes: 0, config: { ...plain, ...image } };
  return containerSpecOf(terms, found, place);
}

test.each([
  [{}, ["/entry", "cmd"]],
  [{ command: ["own"] }, ["/entry", "own"]],
  [{ entrypoint: ["/own"] }, ["/own"]],
  [{ entrypoint: [], command: ["own"] }, ["own"]],
  [{ entrypoint: [""], command: ["own"] }, ["own"]],
])("entrypoint and command combine with the image's, given %p", (given, args) => {
  expect(specOf({ entrypoint: ["/entry"], command: ["cmd"] }, given).args).toEqual(args);
});

test("an image's empty entrypoint is ignored", () => {
  expect(specOf({ entrypoint: [""], command: ["cmd"] }, {}).args).toEqual(["cmd"]);
});

test.each([
  [{ stdin: true, stdinOnce: true }, true],
  [{ stdin: true }, false],
  [{ stdinOnce: true }, false],
  [{ stdin: true, stdinOnce: true, terminal: true }, false],
])("given %p, the first client closes standard input: %p", (given, closes) => {
  expect(specOf({ entrypoint: [], command: ["cat"] }, given).hasOneCaller === true).toBe(closes);
});
