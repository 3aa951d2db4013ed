/**
 * The edits of the working directory's Compose project that are not applied yet. As in Docker Compose, a command that
 * creates a container must not ignore them, so it uses them or refuses.
 */
import type { Declared, Key } from "../../applying/declared.ts";
import { withDeployedVolumes } from "../../applying/deployments/image-volumes.ts";
import { tagsOfRestarts } from "../../applying/deployments/moved-tags.ts";
import { asDeclared } from "../../applying/deployments/plan.ts";
import { refuseUnbuilt } from "../../applying/deployments/unbuilt-images.ts";
import { CommandFailure } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { differences } from "../../manifest/differences.ts";
import { formatPlace } from "../../manifest/manifest.ts";
import { deploymentName, type ContainerTemplate, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { imagesOf } from "../../model/deployment/template.ts";
import { distinctPins, tagsToResolve } from "../../model/images/pin.ts";
import { ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import { withoutControlChars } from "../../model/sanitize.ts";
import { shortList } from "../../model/short-list.ts";
import { withoutEmbeddedConfigs } from "../../model/storage/config.ts";
import { withHeldVolumes } from "../../model/storage/held-mounts.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { CliContext } from "../terminal/console.ts";
import { readFiles } from "./apply/file-flags.ts";
import { refuseOtherSelection } from "./apply/file-selection.ts";
import { folderApplication } from "./folder-project.ts";
import type { DeploymentKey } from "../../api/deployments.ts";

const fieldsMax = 3;
const otherFiles =
  "for other files, set COMPOSE_FILE; for the deployed version, run the command outside this folder";

/** Reads the project as `apply NAMES -n NAMESPACE` would. All keys are in one namespace. */
export function readFolder(context: CliContext, keys: readonly Key[]): Promise<Declared> {
  const names = keys.map(({ name }) => name);
  return readFiles({ file: [], envFile: [], profile: [], names, json: true }, keys[0]?.namespace, context);
}

/**
 * Returns the view of the source of a one-off run, with the template from the folder if the source belongs to that
 * project. Its secret files are then not sealed. Throws ProblemError if the run cannot use the edit.
 */
export async function editedSource(
  context: CliContext,
  client: MusterClient,
  view: DeploymentView,
  note: (text: string) => Promise<void>,
): Promise<DeploymentView> {
  const project = await projectOf(context, [view]);
  if (project === undefined) return view;
  await refuseOtherSelection(context, client, view.spec);
  const written = serviceIn(project, view);
  if (written === undefined)
    throw new ProblemError({
      code: "conflict",
      message: `${deploymentName(view)} belongs to the Compose project in this folder, but is not in its files`,
      next: otherFiles,
    });
  const mounts = changedPaths(
    view.spec,
    withEdits(view.spec, written, (one, { mounts }) => ({ ...one, mounts })),
  );
  if (mounts.length > 0) throw unapplied(view, mounts);
  await refuseUnbuilt(client, [written], project);
  await refuseMissingImages(client, view, written);
  for (const { message, isUnset, ...place } of project.composed?.notes ?? [])
    if (isUnset === true) await note(withoutControlChars(`${formatPlace(place)}: ${message}`));
  const { containers } = withEdits(view.spec, written, editedProgram).template;
  const edited = { ...view, spec: { ...view.spec, template: { ...written.template, containers } } };
  const { pins } = (await tagsOfRestarts(client, [edited], {}))(edited);
  return { ...edited, pins: distinctPins([...pins, ...(view.pins ?? [])]) };
}

/** Throws ProblemError if a file in the spec of one of the deployments differs from its source in the folder. */
export function refuseEditedFiles(
  context: CliContext,
  client: MusterClient,
  views: readonly DeploymentView[],
): Promise<void> {
  const withFiles = views.filter(({ spec }) =>
    spec.template.containers.some(({ files }) => files.length > 0),
  );
  return refuseEdits(context, client, withFiles, (deployed, { files }) => ({ ...deployed, files }));
}

/** Throws ProblemError if the containers of a job differ from those in the folder. */
export function refuseEditedJob(
  context: CliContext,
  client: MusterClient,
  view: DeploymentView,
): Promise<void> {
  return refuseEdits(context, client, [view], (deployed, written) => ({
    ...editedProgram(deployed, written),
    mounts: written.mounts,
  }));
}

/** Returns a deployed container with some of the settings of its written form. */
type Edit = (deployed: ContainerTemplate, written: ContainerTemplate) => ContainerTemplate;

/** Takes all settings except the mounts, and those that `apply` derives. */
const editedProgram: Edit = ({ image, pull, ports, probes, mounts }, written) => ({
  ...written,
  // `apply --build` overrides `pull`.
  pull: written.image === image ? pull : written.pull,
  ports,
  probes,
  mounts,
});

function withEdits(deployed: DeploymentSpec, written: DeploymentSpec, edit: Edit): DeploymentSpec {
  const template = withoutEmbeddedConfigs(deployed.template);
  const containers = template.containers.map((one) =>
    edit(one, written.template.containers.find(({ name }) => name === one.name) ?? one),
  );
  return { ...deployed, template: { ...template, containers } };
}

async function refuseEdits(
  context: CliContext,
  client: MusterClient,
  views: readonly DeploymentView[],
  edit: Edit,
): Promise<void> {
  const project = await projectOf(context, views);
  for (const view of views) {
    const written = project && serviceIn(project, view);
    if (written === undefined) continue;
    const paths = changedPaths(
      view.spec,
      await asDeclared(client, withEdits(view.spec, written, edit), view),
    );
    if (paths.length > 0) throw unapplied(view, paths);
  }
}

/** Returns the folder's project if one of the deployments belongs to it. Throws if that project is invalid. */
async function projectOf(
  context: CliContext,
  views: readonly DeploymentView[],
): Promise<Declared | undefined> {
  const application = views.length === 0 ? undefined : folderApplication(context);
  const members = views.filter(({ spec }) => application !== undefined && spec.application === application);
  const [first] = members;
  if (first === undefined) return undefined;
  try {
    return await readFolder(context, members);
  } catch (error) {
    if (!(error instanceof ProblemError || error instanceof CommandFailure)) throw error;
    throw new ProblemError({
      ...error.problem,
      code: "invalid-spec",
      message: `${deploymentName(first)} belongs to the Compose project in this folder, which cannot be read: ${error.problem.message}`,
      next: `fix the files, which muster apply also needs; ${otherFiles}`,
    });
  }
}

/** Returns the service as written, with the volumes that `apply` has added for the image's `VOLUME` paths. */
function serviceIn({ composed }: Declared, { spec }: DeploymentView): DeploymentSpec | undefined {
  const written = composed?.specs.find(
    ({ name, application }) => name === spec.name && application === spec.application,
  );
  return written && withDeployedVolumes(written, spec);
}

function changedPaths(deployed: DeploymentSpec, edited: DeploymentSpec): readonly string[] {
  // `apply` rewrites the mounts of replicated volumes.
  const plain = (spec: DeploymentSpec): DeploymentSpec => withHeldVolumes(spec, new Set());
  return differences(plain(deployed), plain(edited)).map(({ path }) => path);
}

function unapplied(view: DeploymentView, paths: readonly string[]): ProblemError {
  return new ProblemError({
    code: "conflict",
    message: `${deploymentName(view)} differs from the Compose project in this folder (${shortList(paths, fieldsMax)}), and this command cannot use that edit`,
    next: `muster apply ${view.name} -n ${view.namespace} deploys it; ${otherFiles}`,
  });
}

/** Throws if an edited tag is neither in a registry nor loaded, as before its first build. */
async function refuseMissingImages(
  client: MusterClient,
  view: DeploymentView,
  { template }: DeploymentSpec,
): Promise<void> {
  const tags = tagsToResolve(template, false).filter((tag) => !imagesOf(view.spec.template).includes(tag));
  const resolved = tags.length === 0 ? [] : await client.tags(tags);
  const missing = resolved.find(({ digest, isLoaded }) => digest === undefined && isLoaded !== true);
  if (missing === undefined) return;
  throw new ProblemError({
    code: "image-failed",
    message: `the Compose project in this folder gives ${deploymentName(view)} the image ${missing.image}, which is not available: ${missing.message}`,
    next: `push or load the image, or build and deploy it with muster apply ${view.name} --build -n ${view.namespace}`,
  });
}

/** Reads a deployment only in a project's folder. If the read fails, the command's own request reports why. */
export async function viewInProject(
  context: CliContext,
  client: MusterClient,
  key: DeploymentKey,
): Promise<DeploymentView | undefined> {
  return folderApplication(context) === undefined ? undefined : client.inspect(key).catch(ignoreRefusal);
}
