/** What is counted. `micros` is money in millionths. */
export type Unit = "requests" | "tokens" | "slots" | "micros";
/** A whole number from 0 to 2^64 - 1. Numbers above 2^53 - 1 are not exact in JavaScript, so they are bigints. */
export type Amount = number | bigint;
export type Amounts = {
    readonly [unit in Unit]?: Amount;
};
/** Amounts that a program states. `units` is another name for `tokens`, for a plan that has its own `unit_name`. */
export type StatedAmounts = Amounts & {
    readonly units?: Amount;
};
export type NumbersDocument = Record<string, number | string>;
/** Amounts to hold, as the API reads them. A fraction is rounded up. A hold of 0 tokens is no hold, and the ledger would refuse it. */
export declare function amountsDocument(field: string, amounts: StatedAmounts): NumbersDocument;
/** Amounts that were used, as the API reads them. A fraction is rounded up. */
export declare function usageDocument(used: StatedAmounts): NumbersDocument;
/** Numbers by name, as the API reads them: large ones are text. */
export declare function numbersDocument(field: string, amounts: object, { roundsUp }?: {
    roundsUp?: boolean | undefined;
}): NumbersDocument;
/** Parses an answer. A large number has its exact text beside it, under `NAME_str`; it becomes a bigint. */
export declare function parseExact(text: string): unknown;
