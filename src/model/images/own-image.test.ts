import { expect, test } from "bun:test";
import { policyRefusal } from "../fleet/node-policy.ts";
import { imageAsWritten, imageFromManifest, ownImage } from "./own-image.ts";
import { isTag } from "./pin.ts";

test("Docker Hub's muster image is never written as the node's own image", () => {
  expect(imageFromManifest(imageAsWritten("muster"))).toBe("docker.io/library/muster");
  expect(imageAsWritten(imageFromManifest("muster"))).toBe("muster");
  expect(imageFromManifest("muster:latest")).toBe("muster:latest");
  expect(isTag(ownImage)).toBe(false);
});

test("a node policy does not treat the node's own image as a registry image", () => {
  const refuses = (pattern: string): boolean =>
    policyRefusal(
      { refuseImages: [pattern], refuseNamespaces: [], refuseAccess: [] },
      { images: [ownImage], namespace: "shop" },
    ) !== undefined;
  expect(["*", "muster", "docker.io/*", "*:latest"].filter(refuses)).toEqual(["*", "muster"]);
});
