/** Labels with their values, such as `{ run: "r1" }`. A label without a value is left out. */
export type Labels = Readonly<Record<string, string | null | undefined>>;
/** Refuses values that are not text. Undefined without labels. */
export declare function labelsDocument(field: string, labels: Labels | null | undefined): Record<string, string> | undefined;
