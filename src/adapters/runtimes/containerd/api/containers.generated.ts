/** Code generated from containers.proto by scripts/generate-grpc.ts. Do not edit. */
import type { GenFile, GenMessage, GenService } from "@bufbuild/protobuf/codegenv2";
import { fileDesc, messageDesc, serviceDesc } from "@bufbuild/protobuf/codegenv2";
import type { Any, EmptySchema } from "@bufbuild/protobuf/wkt";
import { file_google_protobuf_any, file_google_protobuf_empty } from "@bufbuild/protobuf/wkt";
import type { Message } from "@bufbuild/protobuf";

export const file_containers: GenFile =
  /*@__PURE__*/
  fileDesc(
    "ChBjb250YWluZXJzLnByb3RvEiFjb250YWluZXJkLnNlcnZpY2VzLmNvbnRhaW5lcnMudjEi+wEKD0NvbnRhaW5lclJlY29yZBIMCgRuYW1lGAEgASgJEk4KBmxhYmVscxgCIAMoCzI+LmNvbnRhaW5lcmQuc2VydmljZXMuY29udGFpbmVycy52MS5Db250YWluZXJSZWNvcmQuTGFiZWxzRW50cnkSNQoEc2hpbRgEIAEoCzInLmNvbnRhaW5lcmQuc2VydmljZXMuY29udGFpbmVycy52MS5OYW1lEiQKBmNvbmZpZxgFIAEoCzIULmdvb2dsZS5wcm90b2J1Zi5BbnkaLQoLTGFiZWxzRW50cnkSCwoDa2V5GAEgASgJEg0KBXZhbHVlGAIgASgJOgI4ASIUCgROYW1lEgwKBG5hbWUYASABKAkiTwoJTmV3UmVjb3JkEkIKBnJlY29yZBgBIAEoCzIyLmNvbnRhaW5lcmQuc2VydmljZXMuY29udGFpbmVycy52MS5Db250YWluZXJSZWNvcmQiGAoFUXVlcnkSDwoHZmlsdGVycxgBIAMoCSJOCgdSZWNvcmRzEkMKB3JlY29yZHMYASADKAsyMi5jb250YWluZXJkLnNlcnZpY2VzLmNvbnRhaW5lcnMudjEuQ29udGFpbmVyUmVjb3JkMoUCCgpDb250YWluZXJzEk4KBkNyZWF0ZRIsLmNvbnRhaW5lcmQuc2VydmljZXMuY29udGFpbmVycy52MS5OZXdSZWNvcmQaFi5nb29nbGUucHJvdG9idWYuRW1wdHkSXAoETGlzdBIoLmNvbnRhaW5lcmQuc2VydmljZXMuY29udGFpbmVycy52MS5RdWVyeRoqLmNvbnRhaW5lcmQuc2VydmljZXMuY29udGFpbmVycy52MS5SZWNvcmRzEkkKBkRlbGV0ZRInLmNvbnRhaW5lcmQuc2VydmljZXMuY29udGFpbmVycy52MS5OYW1lGhYuZ29vZ2xlLnByb3RvYnVmLkVtcHR5YgZwcm90bzM",
    [file_google_protobuf_any, file_google_protobuf_empty],
  );

export type ContainerRecord = Message<"containerd.services.containers.v1.ContainerRecord"> & {
  name: string;
  labels: { [key: string]: string };
  shim?: Name | undefined;
  config?: Any | undefined;
};

export const ContainerRecordSchema: GenMessage<ContainerRecord> =
  /*@__PURE__*/
  messageDesc(file_containers, 0);

export type Name = Message<"containerd.services.containers.v1.Name"> & {
  name: string;
};

export const NameSchema: GenMessage<Name> = /*@__PURE__*/ messageDesc(file_containers, 1);

export type NewRecord = Message<"containerd.services.containers.v1.NewRecord"> & {
  record?: ContainerRecord | undefined;
};

export const NewRecordSchema: GenMessage<NewRecord> = /*@__PURE__*/ messageDesc(file_containers, 2);

export type Query = Message<"containerd.services.containers.v1.Query"> & {
  filters: string[];
};

export const QuerySchema: GenMessage<Query> = /*@__PURE__*/ messageDesc(file_containers, 3);

export type Records = Message<"containerd.services.containers.v1.Records"> & {
  records: ContainerRecord[];
};

export const RecordsSchema: GenMessage<Records> = /*@__PURE__*/ messageDesc(file_containers, 4);

export const Containers: GenService<{
  create: {
    methodKind: "unary";
    input: typeof NewRecordSchema;
    output: typeof EmptySchema;
  };
  list: {
    methodKind: "unary";
    input: typeof QuerySchema;
    output: typeof RecordsSchema;
  };
  delete: {
    methodKind: "unary";
    input: typeof NameSchema;
    output: typeof EmptySchema;
  };
}> = /*@__PURE__*/ serviceDesc(file_containers, 0);
