"""The sentences in which `why` explains the bits of `quality`."""

from ..core._velocity.map_variables import Remark
from ..products.regional.layout import describe_months


def list_unseen_times(quality: int, months: int) -> list[str]:
    """List the times that the value of a mean map does not stand for."""
    sentences = []
    if quality & Remark.SEASONAL:
        sentences.append(f"The good pairs cover only {describe_months(months)}, so this is not an annual mean.")
    if quality & Remark.SOME_YEARS:
        sentences.append("The good pairs leave out months or years, so this is not the mean of the whole period.")
    return sentences


def list_doubts(quality: int) -> list[str]:
    """List the doubts that a mean map and its series share."""
    if quality & Remark.CONTRADICTED:
        return ["Its shortest pairs and the mean map differ greatly, so the error covers both. Add more short pairs."]
    if quality & Remark.MAYBE_STUCK:
        return [
            "The ice may be faster: long pairs may have matched bumps that stay in place. Add pairs of a few weeks."
        ]
    return []
