"""Images in one object store and results in another: each is asked with its own endpoint and keys."""

import os
import re

import numpy as np
import pytest

import ogive as og
from ogive.core._storage.paths import as_path, put_file
from ogive.cube._io.download import download
from ogive.errors import OgiveError
from ogive.scenes._remote.signing import s3_settings
from ogive.scenes.local import write_items
from support.buckets import bucket_front, bucket_server
from support.keyed import REFUSAL
from support.own_scenes import save, sentinel, texture

pytestmark = pytest.mark.slow
IMAGES, RESULT = "s3://glaciers/images", "s3://glaciers/mean.zarr"
DENIED = 403, b"<Error><Code>AccessDenied</Code></Error>"
EXPIRED = 400, f'<?xml version="1.0"?><Error><Code>ExpiredToken</Code><Message>{REFUSAL}</Message></Error>'.encode()
PIXELS = [texture((64, 64), (0, k)) for k in range(2)]


@pytest.fixture(scope="module")
def endpoint(tmp_path_factory):
    with bucket_server():
        for k, pixels in enumerate(PIXELS):
            save(path := tmp_path_factory.mktemp("images") / sentinel(10 * k, "B08"), pixels)
            put_file(as_path(IMAGES) / path.name, path.read_bytes())
        yield os.environ["AWS_ENDPOINT_URL"]


def admit(key):
    """Make a front let in only this key. For "", only requests without one, which it then signs itself."""

    def refuse(request):
        given = re.search(r"Credential=(\w+)/", request.headers.get("Authorization", ""))
        if (given[1] if given else "") != key:
            return DENIED
        if not key:
            request.headers["Authorization"] = "AWS4-HMAC-SHA256 Credential=front/20240101/us-east-1/s3/aws4_request"
        return None

    return refuse


@pytest.fixture
def images(endpoint, tmp_path):
    """The store of the images, for the key IMAGES; `results` is the other one, for the key RESULTS."""
    with bucket_front() as results:
        os.environ["AWS_ENDPOINT_URL"] = endpoint
        with bucket_front() as front, og.options.using(attempts=1):
            front.refuse, results.refuse, front.results = admit("IMAGES"), admit("RESULTS"), results
            os.environ.update(
                AWS_ACCESS_KEY_ID="IMAGES",
                AWS_CONFIG_FILE=str(tmp_path / "config"),
                AWS_SHARED_CREDENTIALS_FILE=str(tmp_path / "credentials"),
                CPL_AWS_AUTODETECT_EC2="NO",
                https_proxy=results.url,  # Amazon is never asked
                no_proxy="127.0.0.1",
                OGIVE_STORE_ENDPOINT_URL=results.url,
                OGIVE_STORE_ACCESS_KEY_ID="RESULTS",
                OGIVE_STORE_SECRET_ACCESS_KEY="planted",
            )
            yield front


def write_mean(items):
    mean = og.open_cube(items)[["image"]].chunk().mean("time")
    return og.open_store(og.write(mean, RESULT, overwrite=True, progress=False, workers=1))


def assert_both_stores_work(tmp_path):
    items = og.search(None, source=IMAGES)
    np.testing.assert_allclose(write_mean(items)["image"], np.mean(np.uint16(PIXELS), 0) * 1e-4 - 0.1, atol=2e-4)
    download(items[0].assets["nir"].href, tmp_path / "copy.tif", s3_settings())
    assert (tmp_path / "copy.tif").stat().st_size > PIXELS[0].size


@pytest.mark.parametrize("variable", ["AWS_ENDPOINT_URL", "AWS_S3_ENDPOINT"])
def test_folders_and_files_of_items_go_by_the_keys_of_their_pixels(images, variable, tmp_path):
    del os.environ["AWS_ENDPOINT_URL"]
    os.environ[variable] = images.url
    if variable == "AWS_S3_ENDPOINT":
        os.environ.update(AWS_S3_ENDPOINT=images.url.removeprefix("http://"), AWS_HTTPS="NO")
    assert_both_stores_work(tmp_path)
    write_items(og.local_items(IMAGES), "s3://glaciers/lists/items.json")
    assert len(og.search(None, source="s3://glaciers/lists/items.json")) == 2


def test_results_are_never_sent_to_the_store_of_the_images(images):
    os.environ["AWS_ENDPOINT_URL_S3"] = images.url
    items = og.local_items(IMAGES)
    with pytest.raises(OgiveError, match=r"would override OGIVE_STORE_ENDPOINT_URL.*by AWS_ENDPOINT_URL instead"):
        write_mean(items)


@pytest.mark.parametrize("setting", [{"AWS_NO_SIGN_REQUEST": "YES"}, {"AWS_SKIP_SIGNATURE": "true"}])
def test_either_variable_opens_public_images_and_results_stay_signed(images, setting, tmp_path):
    images.refuse = admit("")
    os.environ.update(setting)
    assert_both_stores_work(tmp_path)


def test_public_images_leave_the_general_keys_to_the_results(images, tmp_path):
    images.refuse, images.results.refuse = admit(""), admit("IMAGES")
    os.environ["AWS_NO_SIGN_REQUEST"] = "YES"
    del os.environ["OGIVE_STORE_ACCESS_KEY_ID"]
    assert_both_stores_work(tmp_path)


def use_profile(folder, config):
    for name in [name for name in os.environ if name.startswith(("OGIVE_STORE_", "AWS_ACCESS", "AWS_SECRET"))]:
        del os.environ[name]
    os.environ["AWS_PROFILE"] = "ice"
    (folder / "credentials").write_text("[ice]\naws_access_key_id = IMAGES\naws_secret_access_key = planted\n")
    (folder / "config").write_text(f"[profile ice]\n{config}\n")


@pytest.mark.parametrize(
    ("config", "has_variable"),
    [
        ("endpoint_url = {images}", False),
        ("endpoint_url = {results}\nservices = own\n[services own]\ns3 =\n  endpoint_url = {images}", False),
        ("endpoint_url = {results}\nservices = own\n[services own]\ns3 =\n  endpoint_url = {results}", True),
    ],
)
def test_the_endpoint_of_a_profile_counts_unless_a_variable_names_another(images, config, has_variable, tmp_path):
    use_profile(tmp_path, config.format(images=images.url, results=images.results.url))
    if not has_variable:
        del os.environ["AWS_ENDPOINT_URL"]
    assert_both_stores_work(tmp_path)


@pytest.mark.parametrize("place", ["AWS_ACCESS_KEY_ID", "profile ice"])
def test_an_expired_key_is_named(images, place, tmp_path):
    items = og.local_items(IMAGES)
    images.results.refuse = lambda _: EXPIRED
    with pytest.raises(OgiveError, match=r"Fix: the key in OGIVE_STORE_ACCESS_KEY_ID .*has expired"):
        write_mean(items)
    images.refuse = lambda _: EXPIRED
    if place == "profile ice":
        use_profile(tmp_path, "")
    for use in (
        lambda: og.local_items(IMAGES),
        lambda: og.search(None, source=f"{IMAGES}/items.json"),
        lambda: og.open_cube(items)["image"].values,
    ):
        with pytest.raises(OgiveError, match=f"Fix: the key in {place} .*has expired"):
            use()
