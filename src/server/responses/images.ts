/** Response schemas of the image routes. */
import {
  array,
  boolean,
  exactOptional,
  literal,
  picklist,
  record,
  strictObject,
  string,
  union,
} from "valibot";
import type { ImageEvent } from "../../api/images.ts";
import type { ImageDetails, ImageSummary, PruneReport, StoredImage } from "../../model/images/image.ts";
import type { ResolvedTag } from "../../model/images/pin.ts";
import type { LoadedImage } from "../../model/images/loaded-image.ts";
import { countSchema as count } from "../../wire/schemas/scalars.ts";
import type { Checked } from "../../wire/schemas/template.ts";

const texts = array(string());

const image = {
  reference: string(),
  digest: string(),
  layers: texts,
  namespaces: exactOptional(texts),
  config: strictObject({
    entrypoint: texts,
    command: texts,
    env: texts,
    workingDirectory: string(),
    user: string(),
    stopSignal: exactOptional(string()),
    volumes: exactOptional(texts),
    isWasm: exactOptional(boolean()),
  }),
  sizeBytes: count,
};

const stored = {
  ...image,
  pulledAtMs: count,
  isInUse: boolean(),
  isReplaced: boolean(),
  isStandby: exactOptional(literal(true)),
};

const images: Checked<readonly StoredImage[]> = array(strictObject(stored));

const tags: Checked<readonly ResolvedTag[]> = array(
  strictObject({
    image: string(),
    digest: exactOptional(string()),
    isLoaded: exactOptional(literal(true)),
    message: exactOptional(string()),
  }),
);

const loadedImages: Checked<readonly LoadedImage[]> = array(
  strictObject({
    reference: string(),
    digest: string(),
    pinDigest: exactOptional(string()),
    loads: exactOptional(
      array(strictObject({ digest: string(), loadedAtMs: count, namespaces: exactOptional(texts) })),
    ),
    namespaces: exactOptional(texts),
    architecture: string(),
    loadedAtMs: count,
    sizeBytes: count,
    nodes: texts,
  }),
);

const imagePorts: Checked<ImageSummary> = strictObject({
  exposedPorts: texts,
  volumes: exactOptional(texts),
});

const missingBlobs: Checked<{ missing: readonly string[] }> = strictObject({ missing: texts });

const prune: Checked<PruneReport> = strictObject({ images: texts, bytes: count });

const details: Checked<ImageDetails> = strictObject({
  ...stored,
  id: exactOptional(string()),
  platform: string(),
  created: exactOptional(string()),
  labels: record(string(), string()),
  exposedPorts: texts,
  healthCheck: exactOptional(
    strictObject({
      command: texts,
      intervalMs: exactOptional(count),
      timeoutMs: exactOptional(count),
      retries: exactOptional(count),
      startPeriodMs: exactOptional(count),
    }),
  ),
  layerDetails: array(strictObject({ digest: string(), diffId: string(), sizeBytes: count })),
});

const imageEvent: Checked<ImageEvent> = union([
  strictObject({
    kind: literal("progress"),
    progress: strictObject({
      bytes: count,
      bytesTotal: count,
      layersDone: count,
      layersTotal: count,
      stage: exactOptional(picklist(["fetching", "copying"])),
      nodes: exactOptional(texts),
    }),
  }),
  strictObject({
    kind: literal("done"),
    image: strictObject(image),
    distribution: exactOptional(strictObject({ isLocal: boolean(), nodes: texts, warnings: texts })),
  }),
]);

export const imageResponses = {
  images,
  tags,
  loadedImages,
  imagePorts,
  missingBlobs,
  prune,
  image: details,
  imageEvent,
};
