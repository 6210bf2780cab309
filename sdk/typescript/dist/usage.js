import { numbersDocument } from "./amounts.js";
/** The details with the names of the API. The gateway checks the members. */
export function detailsDocument(details) {
    if (!details)
        return undefined;
    const { providerId, traceId, ...others } = details;
    const document = { provider_id: providerId, trace_id: traceId, ...others };
    for (const name of ["tokens", "fees", "prices", "factors"]) {
        const numbers = details[name];
        document[name] = numbers && numbersDocument(`details.${name}`, numbers);
    }
    return document;
}
/** The query of an address. A list gives its parameter several times. */
export function queryOf(parameters) {
    const query = new URLSearchParams();
    for (const [name, values] of Object.entries(parameters)) {
        for (const value of [values ?? []].flat())
            query.append(name, String(value));
    }
    return query.toString();
}
