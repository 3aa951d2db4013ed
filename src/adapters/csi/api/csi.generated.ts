/** Code generated from csi.proto by scripts/generate-grpc.ts. Do not edit. */
import type { GenFile, GenMessage, GenService } from "@bufbuild/protobuf/codegenv2";
import { fileDesc, messageDesc, serviceDesc } from "@bufbuild/protobuf/codegenv2";
import type { Message } from "@bufbuild/protobuf";

export const file_csi: GenFile =
  /*@__PURE__*/
  fileDesc(
    "Cgljc2kucHJvdG8SBmNzaS52MSIGCgROb25lIhcKBkNob2ljZRINCgV2YWx1ZRgBIAEoBSIVCgRGbGFnEg0KBXZhbHVlGAEgASgIIicKB0ZlYXR1cmUSHAoEa2luZBgBIAEoCzIOLmNzaS52MS5DaG9pY2UiLQoIRmVhdHVyZXMSIQoIZmVhdHVyZXMYASADKAsyDy5jc2kudjEuRmVhdHVyZSIlCgZIZWFsdGgSGwoFcmVhZHkYASABKAsyDC5jc2kudjEuRmxhZyJtCghUb3BvbG9neRIwCghzZWdtZW50cxgBIAMoCzIeLmNzaS52MS5Ub3BvbG9neS5TZWdtZW50c0VudHJ5Gi8KDVNlZ21lbnRzRW50cnkSCwoDa2V5GAEgASgJEg0KBXZhbHVlGAIgASgJOgI4ASIVCgRTaXplEg0KBWJ5dGVzGAEgASgDIhoKCkZpbGVTeXN0ZW0SDAoEdHlwZRgBIAEoCSIpCgdDcmVhdGVkEh4KBnZvbHVtZRgBIAEoCzIOLmNzaS52MS5Wb2x1bWUicwoIQXR0YWNoZWQSNAoKYXR0YWNobWVudBgBIAMoCzIgLmNzaS52MS5BdHRhY2hlZC5BdHRhY2htZW50RW50cnkaMQoPQXR0YWNobWVudEVudHJ5EgsKA2tleRgBIAEoCRINCgV2YWx1ZRgCIAEoCToCOAEiVAoITm9kZUluZm8SDwoHbm9kZV9pZBgBIAEoCRITCgt2b2x1bWVzX21heBgCIAEoAxIiCgh0b3BvbG9neRgDIAEoCzIQLmNzaS52MS5Ub3BvbG9neSJQCgVVc2FnZRInCgtmaWxlX3N5c3RlbRgCIAEoCzISLmNzaS52MS5GaWxlU3lzdGVtEh4KBmFjY2VzcxgDIAEoCzIOLmNzaS52MS5DaG9pY2UiVQoJUGxhY2VtZW50EiMKCXJlcXVpc2l0ZRgBIAMoCzIQLmNzaS52MS5Ub3BvbG9neRIjCglwcmVmZXJyZWQYAiADKAsyEC5jc2kudjEuVG9wb2xvZ3kipwEKBlZvbHVtZRINCgVieXRlcxgBIAEoAxIKCgJpZBgCIAEoCRIsCgdjb250ZXh0GAMgAygLMhsuY3NpLnYxLlZvbHVtZS5Db250ZXh0RW50cnkSJAoKdG9wb2xvZ2llcxgFIAMoCzIQLmNzaS52MS5Ub3BvbG9neRouCgxDb250ZXh0RW50cnkSCwoDa2V5GAEgASgJEg0KBXZhbHVlGAIgASgJOgI4ASK8AgoGQ3JlYXRlEgwKBG5hbWUYASABKAkSGgoEc2l6ZRgCIAEoCzIMLmNzaS52MS5TaXplEh0KBnVzYWdlcxgDIAMoCzINLmNzaS52MS5Vc2FnZRIyCgpwYXJhbWV0ZXJzGAQgAygLMh4uY3NpLnYxLkNyZWF0ZS5QYXJhbWV0ZXJzRW50cnkSLAoHc2VjcmV0cxgFIAMoCzIbLmNzaS52MS5DcmVhdGUuU2VjcmV0c0VudHJ5EiQKCXBsYWNlbWVudBgHIAEoCzIRLmNzaS52MS5QbGFjZW1lbnQaMQoPUGFyYW1ldGVyc0VudHJ5EgsKA2tleRgBIAEoCRINCgV2YWx1ZRgCIAEoCToCOAEaLgoMU2VjcmV0c0VudHJ5EgsKA2tleRgBIAEoCRINCgV2YWx1ZRgCIAEoCToCOAEicgoGRGVsZXRlEgoKAmlkGAEgASgJEiwKB3NlY3JldHMYAiADKAsyGy5jc2kudjEuRGVsZXRlLlNlY3JldHNFbnRyeRouCgxTZWNyZXRzRW50cnkSCwoDa2V5GAEgASgJEg0KBXZhbHVlGAIgASgJOgI4ASL/AQoGQXR0YWNoEgoKAmlkGAEgASgJEg8KB25vZGVfaWQYAiABKAkSHAoFdXNhZ2UYAyABKAsyDS5jc2kudjEuVXNhZ2USLAoHc2VjcmV0cxgFIAMoCzIbLmNzaS52MS5BdHRhY2guU2VjcmV0c0VudHJ5EiwKB2NvbnRleHQYBiADKAsyGy5jc2kudjEuQXR0YWNoLkNvbnRleHRFbnRyeRouCgxTZWNyZXRzRW50cnkSCwoDa2V5GAEgASgJEg0KBXZhbHVlGAIgASgJOgI4ARouCgxDb250ZXh0RW50cnkSCwoDa2V5GAEgASgJEg0KBXZhbHVlGAIgASgJOgI4ASKDAQoGRGV0YWNoEgoKAmlkGAEgASgJEg8KB25vZGVfaWQYAiABKAkSLAoHc2VjcmV0cxgDIAMoCzIbLmNzaS52MS5EZXRhY2guU2VjcmV0c0VudHJ5Gi4KDFNlY3JldHNFbnRyeRILCgNrZXkYASABKAkSDQoFdmFsdWUYAiABKAk6AjgBIucCCgVTdGFnZRIKCgJpZBgBIAEoCRIxCgphdHRhY2htZW50GAIgAygLMh0uY3NpLnYxLlN0YWdlLkF0dGFjaG1lbnRFbnRyeRIUCgxzdGFnaW5nX3BhdGgYAyABKAkSHAoFdXNhZ2UYBCABKAsyDS5jc2kudjEuVXNhZ2USKwoHc2VjcmV0cxgFIAMoCzIaLmNzaS52MS5TdGFnZS5TZWNyZXRzRW50cnkSKwoHY29udGV4dBgGIAMoCzIaLmNzaS52MS5TdGFnZS5Db250ZXh0RW50cnkaMQoPQXR0YWNobWVudEVudHJ5EgsKA2tleRgBIAEoCRINCgV2YWx1ZRgCIAEoCToCOAEaLgoMU2VjcmV0c0VudHJ5EgsKA2tleRgBIAEoCRINCgV2YWx1ZRgCIAEoCToCOAEaLgoMQ29udGV4dEVudHJ5EgsKA2tleRgBIAEoCRINCgV2YWx1ZRgCIAEoCToCOAEi/QIKB1B1Ymxpc2gSCgoCaWQYASABKAkSMwoKYXR0YWNobWVudBgCIAMoCzIfLmNzaS52MS5QdWJsaXNoLkF0dGFjaG1lbnRFbnRyeRIUCgxzdGFnaW5nX3BhdGgYAyABKAkSDAoEcGF0aBgEIAEoCRIcCgV1c2FnZRgFIAEoCzINLmNzaS52MS5Vc2FnZRItCgdzZWNyZXRzGAcgAygLMhwuY3NpLnYxLlB1Ymxpc2guU2VjcmV0c0VudHJ5Ei0KB2NvbnRleHQYCCADKAsyHC5jc2kudjEuUHVibGlzaC5Db250ZXh0RW50cnkaMQoPQXR0YWNobWVudEVudHJ5EgsKA2tleRgBIAEoCRINCgV2YWx1ZRgCIAEoCToCOAEaLgoMU2VjcmV0c0VudHJ5EgsKA2tleRgBIAEoCRINCgV2YWx1ZRgCIAEoCToCOAEaLgoMQ29udGV4dEVudHJ5EgsKA2tleRgBIAEoCRINCgV2YWx1ZRgCIAEoCToCOAEiIwoHVW5tb3VudBIKCgJpZBgBIAEoCRIMCgRwYXRoGAIgASgJMmoKCElkZW50aXR5EjcKFUdldFBsdWdpbkNhcGFiaWxpdGllcxIMLmNzaS52MS5Ob25lGhAuY3NpLnYxLkZlYXR1cmVzEiUKBVByb2JlEgwuY3NpLnYxLk5vbmUaDi5jc2kudjEuSGVhbHRoMqACCgpDb250cm9sbGVyEjsKGUNvbnRyb2xsZXJHZXRDYXBhYmlsaXRpZXMSDC5jc2kudjEuTm9uZRoQLmNzaS52MS5GZWF0dXJlcxIvCgxDcmVhdGVWb2x1bWUSDi5jc2kudjEuQ3JlYXRlGg8uY3NpLnYxLkNyZWF0ZWQSLAoMRGVsZXRlVm9sdW1lEg4uY3NpLnYxLkRlbGV0ZRoMLmNzaS52MS5Ob25lEjsKF0NvbnRyb2xsZXJQdWJsaXNoVm9sdW1lEg4uY3NpLnYxLkF0dGFjaBoQLmNzaS52MS5BdHRhY2hlZBI5ChlDb250cm9sbGVyVW5wdWJsaXNoVm9sdW1lEg4uY3NpLnYxLkRldGFjaBoMLmNzaS52MS5Ob25lMroCCgROb2RlEjUKE05vZGVHZXRDYXBhYmlsaXRpZXMSDC5jc2kudjEuTm9uZRoQLmNzaS52MS5GZWF0dXJlcxItCgtOb2RlR2V0SW5mbxIMLmNzaS52MS5Ob25lGhAuY3NpLnYxLk5vZGVJbmZvEi4KD05vZGVTdGFnZVZvbHVtZRINLmNzaS52MS5TdGFnZRoMLmNzaS52MS5Ob25lEjIKEU5vZGVVbnN0YWdlVm9sdW1lEg8uY3NpLnYxLlVubW91bnQaDC5jc2kudjEuTm9uZRIyChFOb2RlUHVibGlzaFZvbHVtZRIPLmNzaS52MS5QdWJsaXNoGgwuY3NpLnYxLk5vbmUSNAoTTm9kZVVucHVibGlzaFZvbHVtZRIPLmNzaS52MS5Vbm1vdW50GgwuY3NpLnYxLk5vbmViBnByb3RvMw",
  );

export type None = Message<"csi.v1.None"> & {};

export const NoneSchema: GenMessage<None> = /*@__PURE__*/ messageDesc(file_csi, 0);

export type Choice = Message<"csi.v1.Choice"> & {
  value: number;
};

export const ChoiceSchema: GenMessage<Choice> = /*@__PURE__*/ messageDesc(file_csi, 1);

export type Flag = Message<"csi.v1.Flag"> & {
  value: boolean;
};

export const FlagSchema: GenMessage<Flag> = /*@__PURE__*/ messageDesc(file_csi, 2);

export type Feature = Message<"csi.v1.Feature"> & {
  kind?: Choice | undefined;
};

export const FeatureSchema: GenMessage<Feature> = /*@__PURE__*/ messageDesc(file_csi, 3);

export type Features = Message<"csi.v1.Features"> & {
  features: Feature[];
};

export const FeaturesSchema: GenMessage<Features> = /*@__PURE__*/ messageDesc(file_csi, 4);

export type Health = Message<"csi.v1.Health"> & {
  ready?: Flag | undefined;
};

export const HealthSchema: GenMessage<Health> = /*@__PURE__*/ messageDesc(file_csi, 5);

export type Topology = Message<"csi.v1.Topology"> & {
  segments: { [key: string]: string };
};

export const TopologySchema: GenMessage<Topology> = /*@__PURE__*/ messageDesc(file_csi, 6);

export type Size = Message<"csi.v1.Size"> & {
  bytes: bigint;
};

export const SizeSchema: GenMessage<Size> = /*@__PURE__*/ messageDesc(file_csi, 7);

export type FileSystem = Message<"csi.v1.FileSystem"> & {
  type: string;
};

export const FileSystemSchema: GenMessage<FileSystem> = /*@__PURE__*/ messageDesc(file_csi, 8);

export type Created = Message<"csi.v1.Created"> & {
  volume?: Volume | undefined;
};

export const CreatedSchema: GenMessage<Created> = /*@__PURE__*/ messageDesc(file_csi, 9);

export type Attached = Message<"csi.v1.Attached"> & {
  attachment: { [key: string]: string };
};

export const AttachedSchema: GenMessage<Attached> = /*@__PURE__*/ messageDesc(file_csi, 10);

export type NodeInfo = Message<"csi.v1.NodeInfo"> & {
  nodeId: string;
  volumesMax: bigint;
  topology?: Topology | undefined;
};

export const NodeInfoSchema: GenMessage<NodeInfo> = /*@__PURE__*/ messageDesc(file_csi, 11);

export type Usage = Message<"csi.v1.Usage"> & {
  fileSystem?: FileSystem | undefined;
  access?: Choice | undefined;
};

export const UsageSchema: GenMessage<Usage> = /*@__PURE__*/ messageDesc(file_csi, 12);

export type Placement = Message<"csi.v1.Placement"> & {
  requisite: Topology[];
  preferred: Topology[];
};

export const PlacementSchema: GenMessage<Placement> = /*@__PURE__*/ messageDesc(file_csi, 13);

export type Volume = Message<"csi.v1.Volume"> & {
  bytes: bigint;
  id: string;
  context: { [key: string]: string };
  topologies: Topology[];
};

export const VolumeSchema: GenMessage<Volume> = /*@__PURE__*/ messageDesc(file_csi, 14);

export type Create = Message<"csi.v1.Create"> & {
  name: string;
  size?: Size | undefined;
  usages: Usage[];
  parameters: { [key: string]: string };
  secrets: { [key: string]: string };
  placement?: Placement | undefined;
};

export const CreateSchema: GenMessage<Create> = /*@__PURE__*/ messageDesc(file_csi, 15);

export type Delete = Message<"csi.v1.Delete"> & {
  id: string;
  secrets: { [key: string]: string };
};

export const DeleteSchema: GenMessage<Delete> = /*@__PURE__*/ messageDesc(file_csi, 16);

export type Attach = Message<"csi.v1.Attach"> & {
  id: string;
  nodeId: string;
  usage?: Usage | undefined;
  secrets: { [key: string]: string };
  context: { [key: string]: string };
};

export const AttachSchema: GenMessage<Attach> = /*@__PURE__*/ messageDesc(file_csi, 17);

export type Detach = Message<"csi.v1.Detach"> & {
  id: string;
  nodeId: string;
  secrets: { [key: string]: string };
};

export const DetachSchema: GenMessage<Detach> = /*@__PURE__*/ messageDesc(file_csi, 18);

export type Stage = Message<"csi.v1.Stage"> & {
  id: string;
  attachment: { [key: string]: string };
  stagingPath: string;
  usage?: Usage | undefined;
  secrets: { [key: string]: string };
  context: { [key: string]: string };
};

export const StageSchema: GenMessage<Stage> = /*@__PURE__*/ messageDesc(file_csi, 19);

export type Publish = Message<"csi.v1.Publish"> & {
  id: string;
  attachment: { [key: string]: string };
  stagingPath: string;
  path: string;
  usage?: Usage | undefined;
  secrets: { [key: string]: string };
  context: { [key: string]: string };
};

export const PublishSchema: GenMessage<Publish> = /*@__PURE__*/ messageDesc(file_csi, 20);

export type Unmount = Message<"csi.v1.Unmount"> & {
  id: string;
  path: string;
};

export const UnmountSchema: GenMessage<Unmount> = /*@__PURE__*/ messageDesc(file_csi, 21);

export const Identity: GenService<{
  getPluginCapabilities: {
    methodKind: "unary";
    input: typeof NoneSchema;
    output: typeof FeaturesSchema;
  };
  probe: {
    methodKind: "unary";
    input: typeof NoneSchema;
    output: typeof HealthSchema;
  };
}> = /*@__PURE__*/ serviceDesc(file_csi, 0);

export const Controller: GenService<{
  controllerGetCapabilities: {
    methodKind: "unary";
    input: typeof NoneSchema;
    output: typeof FeaturesSchema;
  };
  createVolume: {
    methodKind: "unary";
    input: typeof CreateSchema;
    output: typeof CreatedSchema;
  };
  deleteVolume: {
    methodKind: "unary";
    input: typeof DeleteSchema;
    output: typeof NoneSchema;
  };
  controllerPublishVolume: {
    methodKind: "unary";
    input: typeof AttachSchema;
    output: typeof AttachedSchema;
  };
  controllerUnpublishVolume: {
    methodKind: "unary";
    input: typeof DetachSchema;
    output: typeof NoneSchema;
  };
}> = /*@__PURE__*/ serviceDesc(file_csi, 1);

export const Node: GenService<{
  nodeGetCapabilities: {
    methodKind: "unary";
    input: typeof NoneSchema;
    output: typeof FeaturesSchema;
  };
  nodeGetInfo: {
    methodKind: "unary";
    input: typeof NoneSchema;
    output: typeof NodeInfoSchema;
  };
  nodeStageVolume: {
    methodKind: "unary";
    input: typeof StageSchema;
    output: typeof NoneSchema;
  };
  nodeUnstageVolume: {
    methodKind: "unary";
    input: typeof UnmountSchema;
    output: typeof NoneSchema;
  };
  nodePublishVolume: {
    methodKind: "unary";
    input: typeof PublishSchema;
    output: typeof NoneSchema;
  };
  nodeUnpublishVolume: {
    methodKind: "unary";
    input: typeof UnmountSchema;
    output: typeof NoneSchema;
  };
}> = /*@__PURE__*/ serviceDesc(file_csi, 2);
