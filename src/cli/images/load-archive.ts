/** Loads an archive from this computer. A remote agent gets only the layers that its fleet lacks. */
import type { ImageEvent, LoadOptions } from "../../api/images.ts";
import { machinesBehind } from "../../client/earlier-release.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { OmittedList } from "../../model/images/partial-archive.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { hasCode } from "../../model/problems/problem.ts";
import type { CliContext } from "../terminal/console.ts";
import { withSteps, type ProgressOutput, type SetStep } from "../terminal/progress-line.ts";
import { archiveAt } from "./archive-input.ts";
import { formatSize } from "./image-format.ts";
import { formatProgress, imagesOf, type ImageResult } from "./image-pull.ts";
import { identify, listFiles, repack, sizeOf, type ArchivedFile } from "./partial-archive.ts";

export async function loadArchive(
  client: MusterClient,
  { path, label }: { readonly path: string; readonly label: string },
  { namespace, ...options }: LoadOptions,
  context: CliContext,
  flags: ProgressOutput["flags"] = {},
): Promise<readonly ImageResult[]> {
  const signal = context.console.interrupted;
  // An agent with protocol 6 refuses the field, and its fleet records no namespaces yet.
  const hasField =
    namespace !== undefined && !(await machinesBehind(client)).includes((await client.self()).node);
  const settings = { ...options, ...(hasField && { namespace }), signal };
  const print = async (line: string) => flags.json ?? context.console.writeError(`${line}\n`);
  const load = (verb: string, start: (setStep: SetStep) => AsyncIterable<ImageEvent>) =>
    withSteps({ context, flags }, (setStep) => {
      setStep(`${verb} ${label}`);
      return imagesOf(
        showingStages(start(setStep), label, setStep),
        `loading ${label}`,
        context,
        "run the command again",
      );
    });
  if (context.remote === undefined) return load("loading", () => client.loadImages(path, settings));
  const files = await listFiles(path);
  const present = await withSteps({ context, flags }, (setStep) => {
    setStep(`comparing the layers of ${label} with the fleet's`);
    return filesInFleet(client, path, files, options.name, signal);
  });
  if (present === undefined)
    return load("uploading", (setStep) => {
      let done = 0;
      const counter = new TransformStream<Uint8Array, Uint8Array>({
        transform(chunk, next) {
          setStep(`uploading ${label}`, `: ${formatSize((done += chunk.length))}`);
          next.enqueue(chunk);
        },
      });
      return client.uploadImages(archiveAt(path).pipeThrough(counter), settings);
    });

  const upload = async (omitted: OmittedList): Promise<readonly ImageResult[]> => {
    const sent = files.filter(({ names }) => !names.some((name) => Object.hasOwn(omitted, name)));
    const total = sizeOf(sent);
    const rest =
      sent.length === files.length ? "" : `; the fleet has the other ${formatSize(sizeOf(files) - total)}`;
    await print(`uploading ${label}: ${formatSize(total)}${rest}`);
    return load("uploading", (setStep) => {
      let done = 0;
      const onBytes = (bytes: number): void =>
        setStep(`uploading ${label}`, `: ${formatSize((done += bytes))} of ${formatSize(total)}`);
      return client.uploadImages(repack(path, sent, omitted, onBytes), { ...settings, zstd: true });
    });
  };
  try {
    return await upload(present);
  } catch (error) {
    if (Object.keys(present).length === 0 || !hasCode(error, "not-found")) throw error;
    await print(
      `note: a layer of ${label} is no longer available in the fleet, so Muster uploads all layers`,
    );
    return upload({});
  }
}

/** Returns undefined if the archive must be uploaded as it is. */
async function filesInFleet(
  client: MusterClient,
  path: string,
  files: readonly ArchivedFile[],
  image: string | undefined,
  signal: AbortSignal,
): Promise<OmittedList | undefined> {
  if (files.length === 0) return undefined;
  const blobs = await identify(path, files, signal);
  const { missing } = await client.missingBlobs({ ...omitUndefined({ image }), blobs: [...blobs.values()] });
  const present = [...blobs].filter(([, { digest }]) => !missing.includes(digest));
  return Object.fromEntries(present.flatMap(([{ names }, blob]) => names.map((name) => [name, blob])));
}

/** Passes the progress events to `setStep`, and yields the others. */
async function* showingStages(
  events: AsyncIterable<ImageEvent>,
  label: string,
  setStep: SetStep,
): AsyncGenerator<ImageEvent> {
  for await (const event of events) {
    if (event.kind === "done") yield event;
    else if (event.progress.stage === "copying")
      setStep(`copying ${label} to ${event.progress.nodes?.join(", ") || "other machines"}`);
    else {
      const verb = event.progress.stage === "fetching" ? "fetching the fleet's layers of" : "unpacking";
      setStep(`${verb} ${label}`, `: ${formatProgress(event.progress)}`);
    }
  }
}
