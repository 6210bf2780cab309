/** How many reservations on emergency shards the client remembers the gateway of. */
const HOMES_MAX = 10_000;
/** Which gateway gets the next attempt. */
export class Gateways {
    #urls;
    #current;
    /** The gateway whose shard has admitted a reservation, and whether it has failed to answer the last attempt. */
    #homes = new Map();
    constructor(first, ...others) {
        this.#urls = [...new Set([first, ...others])];
        this.#current = first;
    }
    get count() {
        return this.#urls.length;
    }
    /** The address for an attempt with this id. */
    choose(id) {
        const home = this.#homes.get(id);
        return home && !home.isAway ? home.url : this.#current;
    }
    /** Learns from the reply to an attempt, and returns what the call should make of it. */
    note(id, url, reply) {
        if (this.#urls.length === 1)
            return reply;
        const { answer } = reply;
        if ((!answer || answer.status >= 500) && url === this.#current) {
            this.#current = this.#urls[(this.#urls.indexOf(url) + 1) % this.#urls.length] ?? url;
        }
        const home = this.#homes.get(id);
        if (answer?.status === 200) {
            this.#homes.delete(id);
            if ("x-holdfast-shard" in answer.headers)
                this.#homes.set(id, { url, isAway: false });
            if (this.#homes.size > HOMES_MAX)
                this.#homes.delete(this.#homes.keys().next().value ?? id);
        }
        else if (home) {
            home.isAway = url === home.url && !answer;
            if (url !== home.url && answer?.status === 404) {
                return { kind: "none", why: "only the gateway that has admitted it knows this reservation" };
            }
        }
        return reply;
    }
}
